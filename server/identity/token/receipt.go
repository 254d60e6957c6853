package token

import (
	"slices"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
)

// receiptVersion is far from a token's payloadVersion. Receipts and tokens are encrypted with the
// same keys, so only the version keeps one from being accepted as the other.
const receiptVersion = 1000

// receipt lists the authentication methods that a user has passed so far. It is encrypted with the
// token keys and encoded as an array: append fields only.
type receipt struct {
	//lint:ignore U1000 the codec reads it
	_struct   struct{} `codec:",toarray"`
	Version   int
	User      []byte
	Methods   int // bits of methodNames
	IssuedAt  int64
	ExpiresAt int64
	Stamp     uint32 // see claims.stampIn
}

// PartialLoginError is returned for a login whose methods succeeded, but do not satisfy the user's
// multi-factor rules. A further login may present the receipt instead of repeating them.
type PartialLoginError struct {
	Receipt   string
	User      *identities.User
	Methods   []string   // that succeeded
	Required  [][]string // sets of methods, each of which is sufficient
	IssuedAt  structs.Time
	ExpiresAt structs.Time
	State     state.Reader // that the login was checked with
}

func (*PartialLoginError) Error() string { return "the login requires further authentication methods" }

// Unwrap returns identity.ErrUnauthorized.
func (*PartialLoginError) Unwrap() error { return identity.ErrUnauthorized }

// addReceipt adds the methods of the request's receipt.
func (a *attempt) addReceipt() error {
	errUnknown := structs.Errorf(structs.KindUnauthorized, "Could not find auth receipt: %.*s.", maxTokenLength,
		a.req.Receipt)
	msg := unseal(a.st, a.req.Receipt)
	if msg == nil {
		return errUnknown
	}
	var r receipt
	if err := codec.NewDecoderBytes(msg, payloadHandle).Decode(&r); err != nil || r.Version != receiptVersion {
		return errUnknown
	}
	user := structs.UserID(unpackID(r.User))
	c := claims{user: user, issued: structs.Time(r.IssuedAt), stamp: r.Stamp}
	if structs.Time(r.ExpiresAt) <= a.now || user != a.user || holder(a.st, user, c.validFrom()) == nil ||
		c.outdated(a.st) {
		return errUnknown
	}
	a.methods = append(a.methods, unpackMethods(r.Methods)...)
	return nil
}

// partialLogin returns a PartialLoginError with a receipt for the methods so far.
func (a *attempt) partialLogin() error {
	u := identities.GetUser(a.st, a.user)
	e := &PartialLoginError{User: u, Methods: SortedMethods(a.methods), Required: [][]string{}, IssuedAt: a.now,
		ExpiresAt: a.now.Add(a.users.ReceiptTTL), State: a.st}
	for _, rule := range identity.MultiFactorRules(u) {
		if slices.ContainsFunc(rule, func(method string) bool { return slices.Contains(a.methods, method) }) {
			e.Required = append(e.Required, rule)
		}
	}
	r := receipt{Version: receiptVersion, User: packID(string(u.ID)), Methods: packMethods(a.methods),
		IssuedAt: int64(e.IssuedAt), ExpiresAt: int64(e.ExpiresAt), Stamp: claims{user: u.ID}.stampIn(a.st)}
	var msg []byte
	if err := codec.NewEncoderBytes(&msg, payloadHandle).Encode(&r); err != nil {
		return structs.Errorf(structs.KindInternal, "encode receipt: %w", err)
	}
	var err error
	if e.Receipt, err = a.auth.seal(a.st, msg); err != nil {
		return err
	}
	return e
}
