package token

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"strings"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// payload is the content of a token. It is encoded as an array: append fields only. Ids of 32
// hexadecimal digits take 16 bytes (packID).
type payload struct {
	//lint:ignore U1000 the codec reads it
	_struct   struct{} `codec:",toarray"`
	Version   int
	User      []byte
	Project   []byte // or the domain, see Scope; empty for unscoped and system tokens
	Methods   int    // bits of methodNames
	IssuedAt  int64
	ExpiresAt int64
	Audit     []byte
	Parent    []byte // audit id of the first token that this one was made from

	Scope   int    // what Project means
	Trust   []byte // trust that the token was issued for
	AppCred []byte // application credential that it was issued for

	UserIndex uint64 // if not 0, the token is valid only while this is the user's ModifyIndex
	Stamp     uint32 // see claims.stampIn
	Confined  bool   // see policy.Token
}

// The values of payload.Scope.
const (
	onProject = iota // or unscoped
	onDomain
	onSystem
)

const payloadVersion = 1

// methodNames are the authentication methods by their bits in payload.Methods. Append only.
var methodNames = []string{"password", "token", "totp", "application_credential", "ec2credential"}

var payloadHandle = func() *codec.MsgpackHandle {
	h := &codec.MsgpackHandle{}
	h.WriteExt = true
	return h
}()

func encodePayload(p *payload) ([]byte, error) {
	var out []byte
	err := codec.NewEncoderBytes(&out, payloadHandle).Encode(p)
	return out, err
}

func decodePayload(b []byte) (*payload, error) {
	p := new(payload)
	if err := codec.NewDecoderBytes(b, payloadHandle).Decode(p); err != nil {
		return nil, err
	}
	if p.Version != payloadVersion || p.Scope < onProject || p.Scope > onSystem {
		return nil, errInvalid
	}
	return p, nil
}

// packID shortens an id of 32 hexadecimal digits and marks it by a leading zero byte.
func packID(id string) []byte {
	if len(id) == 32 {
		if b, err := hex.DecodeString(id); err == nil && hex.EncodeToString(b) == id {
			return append([]byte{0}, b...)
		}
	}
	return []byte(id)
}

func unpackID(b []byte) string {
	if len(b) == 17 && b[0] == 0 {
		return hex.EncodeToString(b[1:])
	}
	return string(b)
}

func packAudit(id string) []byte {
	b, err := base64.RawURLEncoding.DecodeString(id)
	if err != nil {
		return nil
	}
	return b
}

func unpackAudit(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// newAuditID returns the random id that revocations refer to a token by. It has 16 bytes, as in
// Keystone, and does not reveal the token.
func newAuditID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // crypto/rand never fails
	return unpackAudit(b[:])
}

func packMethods(names []string) int {
	bits := 0
	for i, m := range methodNames {
		for _, n := range names {
			if n == m {
				bits |= 1 << i
			}
		}
	}
	return bits
}

func unpackMethods(bits int) []string {
	var out []string
	for i, m := range methodNames {
		if bits&(1<<i) != 0 {
			out = append(out, m)
		}
	}
	return out
}

// claims is a decoded payload.
type claims struct {
	user          structs.UserID // who was authenticated; of a trust the trustee
	project       structs.ProjectID
	domain        structs.DomainID
	system        bool
	trust         string
	appCred       string
	methods       []string
	issued        structs.Time
	expires       structs.Time
	audit, parent string
	userIndex     uint64
	stamp         uint32
	confined      bool
}

func (c claims) payload() *payload {
	p := &payload{Version: payloadVersion, User: packID(string(c.user)), Methods: packMethods(c.methods),
		IssuedAt: int64(c.issued), ExpiresAt: int64(c.expires),
		Audit: packAudit(c.audit), Parent: packAudit(c.parent), UserIndex: c.userIndex, Stamp: c.stamp,
		Confined: c.confined}
	switch {
	case c.system:
		p.Scope = onSystem
	case c.domain != "":
		p.Scope, p.Project = onDomain, packID(string(c.domain))
	case c.project != "":
		p.Project = packID(string(c.project))
	}
	if c.trust != "" {
		p.Trust = packID(c.trust)
	}
	if c.appCred != "" {
		p.AppCred = packID(c.appCred)
	}
	return p
}

func (p *payload) claims() claims {
	c := claims{user: structs.UserID(unpackID(p.User)), methods: unpackMethods(p.Methods), trust: unpackID(p.Trust),
		appCred: unpackID(p.AppCred),
		issued:  structs.Time(p.IssuedAt), expires: structs.Time(p.ExpiresAt), audit: unpackAudit(p.Audit),
		parent: unpackAudit(p.Parent), userIndex: p.UserIndex, stamp: p.Stamp, confined: p.Confined}
	switch p.Scope {
	case onProject:
		c.project = structs.ProjectID(unpackID(p.Project))
	case onDomain:
		c.domain = structs.DomainID(unpackID(p.Project))
	case onSystem:
		c.system = true
	}
	return c
}

// verified is a valid token with its claims.
type verified struct {
	token *policy.Token
	claims
}

// chain returns the audit id of the first token that this one was made from, or its own.
func (v *verified) chain() string {
	if v.parent != "" {
		return v.parent
	}
	return v.audit
}

// cleanBase64 reports whether text is strict base64, so that every token has one spelling only.
func cleanBase64(s string) bool {
	if len(s) > maxTokenLength || strings.ContainsAny(s, "\r\n") {
		return false
	}
	_, err := strictBase64.DecodeString(s)
	return err == nil
}

var strictBase64 = base64.RawURLEncoding.Strict()

// maxTokenLength is the longest text that is decoded. Tokens have about 200 bytes.
const maxTokenLength = 1024
