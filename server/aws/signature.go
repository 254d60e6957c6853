package aws

import (
	"cmp"
	"net"
	"net/http"
	"net/mail"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
)

const (
	// MaxSkew is how far the time of a request may be from the server's.
	MaxSkew = 15 * time.Minute
	// MaxPresigned is how long a presigned URL of version 4 can be valid.
	MaxPresigned = 7 * 24 * time.Hour
)

// Signature is a signature that has yet to be verified.
type Signature struct {
	Access string
	// At is when the request was signed, and Expires the end of a presigned one. One of them may be zero.
	At, Expires time.Time
	Matches     func(secret string) bool
	V4          awssign.Claim // zero for version 2

	secret string // once it is verified
}

// Signer returns the signer of chunks, for a signature of version 4 that is verified.
func (s *Signature) Signer() awssign.Signer { return s.V4.Signer(s.secret) }

func (s *Signature) checkTime(now time.Time) error {
	switch {
	case !s.Expires.IsZero() && now.After(s.Expires):
		return Errorf(http.StatusForbidden, Expired, "Request has expired")
	case s.At.Sub(now) > MaxSkew || s.Expires.IsZero() && now.Sub(s.At) > MaxSkew:
		return Errorf(http.StatusForbidden, Skewed, "The time of the request, %s, is more than %s from the "+
			"server's, %s.", s.At.UTC().Format(time.RFC3339), MaxSkew, now.UTC().Format(time.RFC3339))
	}
	return nil
}

// ServiceOf returns the service that a request is signed for: the one in the scope of version 4, "ec2"
// for a query of version 2 with an Action, or "s3" for other signatures of version 2. It returns "" for
// a request that has no signature outside of its body.
func ServiceOf(r *http.Request) string {
	auth := r.Header.Get("Authorization")
	if !strings.HasPrefix(auth, "AWS") && !strings.Contains(r.URL.RawQuery, "Signature=") {
		return ""
	}
	query := r.URL.Query()
	switch claim, _ := awssign.ClaimOf(awssign.Request{Params: query, Headers: r.Header}); {
	case claim.Service != "":
		return claim.Service
	case query.Has("AWSAccessKeyId") && query.Has("Action"):
		return "ec2"
	case query.Has("AWSAccessKeyId") || strings.HasPrefix(auth, "AWS"): // also a scope that cannot be read
		return "s3"
	}
	return ""
}

func malformed(format string, args ...any) error {
	return Errorf(http.StatusBadRequest, Malformed, format, args...)
}

// claimOf is awssign.ClaimOf for AWS's own APIs, which take the time from Date if X-Amz-Date is missing.
func claimOf(req awssign.Request) (awssign.Claim, error) {
	if req.Headers.Get("X-Amz-Date") == "" && !req.Params.Has("X-Amz-Date") {
		date := req.Headers.Get("Date")
		if at, err := mail.ParseDate(date); err == nil {
			date = at.UTC().Format("20060102T150405Z")
		}
		req.Headers = req.Headers.Clone()
		req.Headers.Set("X-Amz-Date", date)
	}
	return awssign.ClaimOf(req)
}

// V4 reads a signature of version 4. It returns nil if the request has none.
func V4(r *http.Request, query url.Values, bodyHash string) (*Signature, error) {
	if !strings.HasPrefix(r.Header.Get("Authorization"), "AWS4") && !query.Has("X-Amz-Algorithm") {
		return nil, nil
	}
	req := awssign.Request{Verb: r.Method, Params: query, Headers: r.Header.Clone(), BodyHash: bodyHash}
	req.Headers["Host"], req.Headers["Transfer-Encoding"] = []string{r.Host}, r.TransferEncoding
	claim, err := claimOf(req)
	if err != nil {
		return nil, malformed("Invalid signature (want %s with Credential=KEY/DAY/REGION/SERVICE/aws4_request, and "+
			"X-Amz-Date or Date of the same day).", awssign.Algorithm)
	}
	if req.Headers.Get("X-Amz-Security-Token") != "" || query.Get("X-Amz-Security-Token") != "" {
		return nil, Errorf(http.StatusForbidden, UnknownKey, "There are no session tokens. Unset AWS_SESSION_TOKEN.")
	}
	for name := range req.Headers { // order-free: any of them is refused
		name = strings.ToLower(name)
		if (name == "host" || strings.HasPrefix(name, "x-amz-")) && !slices.Contains(claim.Headers, name) {
			return nil, Errorf(http.StatusForbidden, Mismatch, "The header %s is not among the signed ones.", name)
		}
	}
	s := &Signature{Access: claim.Access, At: claim.At, V4: claim}
	if claim.InQuery && (query.Has("X-Amz-Expires") || claim.Service == "s3") {
		seconds, err := strconv.ParseUint(query.Get("X-Amz-Expires"), 10, 32)
		s.Expires = s.At.Add(time.Duration(seconds) * time.Second)
		if err != nil || s.Expires.Sub(s.At) > MaxPresigned {
			return nil, malformed("Invalid X-Amz-Expires (want at most %.0f seconds).", MaxPresigned.Seconds())
		}
	}
	s.Matches = func(secret string) bool {
		signer := claim.Signer(secret)
		// Clients differ in which characters of a path they escape, and sign it as they send it.
		return slices.ContainsFunc([]string{awssign.EscapePath(r.URL.Path), r.URL.EscapedPath()}, func(p string) bool {
			req.Path = cmp.Or(p, "/")
			return awssign.Equal(signer.Request(req), claim.Signature)
		})
	}
	return s, nil
}

// QueryV2 reads a signature of version 2 from the parameters of a request to EC2.
func QueryV2(r *http.Request, params url.Values) (*Signature, error) {
	if params.Get("SignatureVersion") != "2" || params.Get("SignatureMethod") != "HmacSHA256" {
		return nil, malformed("The request is not signed (want version 4, or version 2 with HmacSHA256).")
	}
	s := &Signature{Access: params.Get("AWSAccessKeyId")}
	var err error
	if params.Has("Expires") {
		s.Expires, err = awssign.ParseTime(params.Get("Expires"))
	} else {
		s.At, err = awssign.ParseTime(params.Get("Timestamp"))
	}
	if err != nil {
		return nil, malformed("Timestamp or Expires: %v.", err)
	}
	s.Matches = func(secret string) bool {
		name, _, _ := net.SplitHostPort(r.Host) // some clients sign the host without its port
		return slices.ContainsFunc([]string{r.Host, cmp.Or(name, r.Host)}, func(host string) bool {
			return awssign.Equal(params.Get("Signature"), awssign.V2(secret, awssign.Request{Verb: r.Method,
				Host: strings.ToLower(host), Path: cmp.Or(r.URL.EscapedPath(), "/"), Params: params}))
		})
	}
	return s, nil
}
