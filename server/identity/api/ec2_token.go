package api

import (
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	httpbody "github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
)

var errUnauthorized = identity.ErrUnauthorized

// parseSigned returns the description of a signed request under any of the keys that Keystone
// accepts.
func parseSigned(r *httpapi.Request) (*token.SignedRequest, error) {
	if len(r.Body) == 0 || string(r.Body) == "{}" {
		return nil, httpapi.BadRequest("request must include a request body")
	}
	var in struct {
		Credentials    *token.SignedRequest `json:"credentials"`
		Credential     *token.SignedRequest `json:"credential"`
		EC2Credentials *token.SignedRequest `json:"ec2Credentials"`
	}
	if err := httpbody.Unmarshal(r.Body, &in); err != nil {
		return nil, httpapi.BadRequest("credentials is no object, or a field of it has the wrong type")
	}
	for _, q := range []*token.SignedRequest{in.Credentials, in.Credential, in.EC2Credentials} {
		if q != nil && q.Access != "" && q.Signature != "" {
			return q, nil
		}
	}
	return nil, errUnauthorized
}

// ec2Token answers POST /ec2tokens, by which a service obtains the token of a client that signed a
// request.
func (s *service) ec2Token(r *httpapi.Request) (any, error) {
	q, err := parseSigned(r)
	if err != nil {
		return nil, err
	}
	issued, err := s.tokens.LoginSigned(r.Context(), q)
	if err != nil {
		return nil, err
	}
	r.Writer.Header().Set(subjectHeader, issued.Text)
	return s.viewToken(r, issued.State, issued.Token), nil
}

// s3Token answers POST /s3tokens. The S3 service learns who the client is, but gets no token.
func (s *service) s3Token(r *httpapi.Request) (any, error) {
	q, err := parseSigned(r)
	if err != nil {
		return nil, err
	}
	issued, err := s.tokens.LoginSignedS3(r.Context(), q)
	if err != nil {
		return nil, err
	}
	return s.viewToken(r, issued.State, issued.Token), nil
}
