// Package awssign computes Amazon's request signatures: versions 2 and 4 of the query and REST
// APIs, and those of S3. It does not parse HTTP requests or read the clock. The caller compares the
// signatures and decides how old one may be.
package awssign

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha1" //nolint:gosec // S3's first signature version uses SHA-1
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Algorithm is the name of version 4 in signed requests.
const Algorithm = "AWS4-HMAC-SHA256"

const terminator = "aws4_request"

// Request is the signed request.
type Request struct {
	Verb     string
	Host     string      // used by version 2 only
	Path     string      // in the form in which it was signed
	Params   url.Values  // query parameters; for version 2 also those of a form
	Headers  http.Header // used by version 4; with Host
	BodyHash string      // used by version 4: hexadecimal SHA-256 of the body, or UNSIGNED-PAYLOAD and its kin
	// OmitQuery leaves Params out of a signature of version 4, as Keystone does for a POST.
	OmitQuery bool
}

// Values converts parameters that have one value each.
func Values(single map[string]string) url.Values {
	all := make(url.Values, len(single))
	for name, value := range single {
		all.Set(name, value)
	}
	return all
}

// Header is Values for headers, whose names may have any case.
func Header(single map[string]string) http.Header {
	all := make(http.Header, len(single))
	for name, value := range single {
		all.Set(strings.TrimSpace(name), value)
	}
	return all
}

func (r Request) header(name string) string {
	var values []string
	for _, v := range r.Headers.Values(name) {
		values = append(values, strings.Join(strings.Fields(v), " "))
	}
	return strings.Join(values, ",")
}

// ErrForm is returned for requests without a signature of version 2 or 4.
var ErrForm = errors.New("the request is not signed with version 2 or 4")

// Sign returns the signature that r must have if it was signed with secret, and the time of the
// request. The time is zero if a request of version 2 does not contain one.
func Sign(secret string, r Request) (signature string, at time.Time, err error) {
	if r.Params.Has("SignatureVersion") {
		if r.Params.Get("SignatureVersion") != "2" {
			return "", time.Time{}, ErrForm
		}
		if text := r.Params.Get("Timestamp"); text != "" {
			if at, err = ParseTime(text); err != nil {
				return "", time.Time{}, err
			}
		}
		return V2(secret, r), at, nil
	}
	return V4(secret, r)
}

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// V2 returns the signature of version 2 with HMAC-SHA256, the only supported method.
func V2(secret string, r Request) string {
	text := strings.Join([]string{r.Verb, r.Host, r.Path, canonicalQuery(r.Params, "Signature")}, "\n")
	return base64.StdEncoding.EncodeToString(mac([]byte(secret), text))
}

// Claim is what a request of version 4 says about its signature.
type Claim struct {
	Access, Day, Region, Service string
	Headers                      []string // those that are signed, in lower case
	Signature                    string
	At                           time.Time
	InQuery                      bool // the URL is presigned
}

const timeForm = "20060102T150405Z"

// ClaimOf reads the Authorization header of r, or its X-Amz- parameters. With an invalid time it
// returns the other fields beside the error.
func ClaimOf(r Request) (c Claim, err error) {
	part, date := map[string]string{}, cmp.Or(r.header("X-Amz-Date"), r.Params.Get("X-Amz-Date"))
	if fields, ok := strings.CutPrefix(r.header("Authorization"), Algorithm); ok {
		for field := range strings.SplitSeq(fields, ",") {
			name, value, _ := strings.Cut(strings.TrimSpace(field), "=")
			part[name] = value
		}
	} else if c.InQuery = r.Params.Get("X-Amz-Algorithm") == Algorithm; c.InQuery {
		for _, name := range []string{"Credential", "SignedHeaders", "Signature"} {
			part[name] = r.Params.Get("X-Amz-" + name)
		}
	}
	scope := strings.Split(part["Credential"], "/")
	if len(scope) != 5 || scope[4] != terminator {
		return Claim{}, ErrForm
	}
	c.Access, c.Day, c.Region, c.Service = scope[0], scope[1], scope[2], scope[3]
	c.Headers, c.Signature = strings.Split(part["SignedHeaders"], ";"), part["Signature"]
	if !strings.HasPrefix(date, c.Day) {
		return c, ErrForm
	}
	if c.At, err = time.Parse(timeForm, date); err != nil {
		return c, errTime
	}
	return c, nil
}

// V4 returns the signature of version 4 and the time of the request.
func V4(secret string, r Request) (signature string, at time.Time, err error) {
	c, err := ClaimOf(r)
	if err != nil {
		return "", at, err
	}
	return c.Signer(secret).Request(r), c.At, nil
}

// Signer computes the signatures of one request of version 4.
type Signer struct {
	claim Claim
	key   []byte
}

// Signer returns the signer for a secret.
func (c Claim) Signer(secret string) Signer {
	return Signer{c, Key(secret, c.Day, c.Region, c.Service)}
}

// Request returns the signature of the request itself.
func (s Signer) Request(r Request) string {
	var query string
	if !r.OmitQuery {
		query = canonicalQuery(r.Params, "X-Amz-Signature")
	}
	var headers strings.Builder
	for _, name := range s.claim.Headers {
		if len(r.Headers.Values(name)) > 0 {
			headers.WriteString(name + ":" + r.header(name) + "\n")
		}
	}
	return s.sign(Algorithm, Hash([]byte(strings.Join([]string{strings.ToUpper(r.Verb), r.Path, query,
		cmp.Or(headers.String(), "\n"), strings.Join(s.claim.Headers, ";"), r.BodyHash}, "\n"))))
}

// Chunk returns the signature of a chunk of the body, from the signature before it and the Hash of its data.
func (s Signer) Chunk(previous, hash string) string {
	return s.sign(Algorithm+"-PAYLOAD", previous+"\n"+Hash(nil)+"\n"+hash)
}

// Trailer is Chunk for the headers after the last chunk.
func (s Signer) Trailer(previous, hash string) string {
	return s.sign(Algorithm+"-TRAILER", previous+"\n"+hash)
}

// Policy returns the signature of the policy of a POST form.
func (s Signer) Policy(text string) string { return hex.EncodeToString(mac(s.key, text)) }

func (s Signer) sign(algorithm, rest string) string {
	c := s.claim
	scope := strings.Join([]string{c.Day, c.Region, c.Service, terminator}, "/")
	return s.Policy(strings.Join([]string{algorithm, c.At.Format(timeForm), scope, rest}, "\n"))
}

// Hash returns the SHA-256 of data in hexadecimal digits.
func Hash(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// Key derives the signing key of version 4 for a date, a region and a service.
func Key(secret, day, region, service string) []byte {
	key := []byte("AWS4" + secret)
	for _, text := range []string{day, region, service, terminator} {
		key = mac(key, text)
	}
	return key
}

// canonicalQuery returns the parameters except one, escaped, and sorted by name and then by value.
func canonicalQuery(params url.Values, without string) string {
	var pairs [][]string
	for name, values := range params {
		for _, v := range values {
			if name != without {
				pairs = append(pairs, []string{escape(name), escape(v)})
			}
		}
	}
	slices.SortFunc(pairs, slices.Compare)
	joined := make([]string, len(pairs))
	for i, pair := range pairs {
		joined[i] = pair[0] + "=" + pair[1]
	}
	return strings.Join(joined, "&")
}

// EscapePath returns a path as S3 signs it.
func EscapePath(path string) string { return strings.ReplaceAll(escape(path), "%2F", "/") }

func escape(s string) string {
	const digits = "0123456789ABCDEF"
	var b strings.Builder
	for i := range len(s) {
		c := s[i]
		switch {
		case 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' || c == '_' || c == '.' ||
			c == '~':
			b.WriteByte(c)
		default:
			b.WriteByte('%')
			b.WriteByte(digits[c>>4])
			b.WriteByte(digits[c&15])
		}
	}
	return b.String()
}

// S3 returns the signature of a string to sign: HMAC-SHA1 for S3's first version, or version 4 for
// the services s3, iam and sts.
func S3(secret, text string) (string, error) {
	if !strings.HasPrefix(text, "AWS4") {
		h := hmac.New(sha1.New, []byte(secret))
		h.Write([]byte(text))
		return base64.StdEncoding.EncodeToString(h.Sum(nil)), nil
	}
	lines := strings.Split(text, "\n")
	if len(lines) != 4 || lines[0] != Algorithm {
		return "", ErrForm
	}
	scope := strings.Split(lines[2], "/") // date, region, service, terminator
	if len(scope) != 4 || scope[3] != terminator || !slices.Contains([]string{"s3", "iam", "sts"}, scope[2]) {
		return "", ErrForm
	}
	return hex.EncodeToString(mac(Key(secret, scope[0], scope[1], scope[2]), text)), nil
}

// Equal compares signatures in constant time. An empty signature equals nothing.
func Equal(a, b string) bool { return a != "" && hmac.Equal([]byte(a), []byte(b)) }

var errTime = errors.New("invalid request time (want ISO 8601, for example 2030-01-31T12:00:00Z)")

// ParseTime parses a time in ISO 8601, with or without separators. Times without a zone are in UTC.
func ParseTime(s string) (time.Time, error) {
	for _, layout := range []string{timeForm, time.RFC3339Nano, "2006-01-02T15:04:05.999999999"} {
		if t, err := time.Parse(layout, s); err == nil {
			return t.UTC(), nil
		}
	}
	return time.Time{}, errTime
}
