package native

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/base32"
	"net/http"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	identity "github.com/kilonova-cloud/kilonova/server/identity/bootstrap"
)

// BootstrapService serves PUT /v1/identity/bootstrap, which creates the administrator of a new
// cluster. No user exists yet, so the request must have the secret from the server's data directory
// instead of a token; with "" all requests are refused. It succeeds once per cluster: the state
// machine enforces this, so that only one of two simultaneous requests succeeds.
// others are further routes below /v1/identity.
func BootstrapService(secret string, others ...httpapi.Route) *httpapi.Service {
	handler := func(r *httpapi.Request) (any, error) { return bootstrap(r, secret) }
	return newService("/v1/identity", append([]httpapi.Route{
		{Method: http.MethodPut, Path: "/bootstrap", Rule: httpapi.Anyone, Body: bootstrapSchema, Handler: handler,
			Audited: true,
			Doc:     doc("bootstrap", "Create the first administrator", api.Administrator{})}}, others...))
}

var bootstrapSchema = schema.Must(`{"title": "BootstrapRequest",
	"type": "object", "additionalProperties": false, "properties": {
	"secret": {"type": "string"},
	"user_name": {"type": "string", "minLength": 1, "maxLength": 255},
	"project_name": {"type": "string", "minLength": 1, "maxLength": 64},
	"password": {"type": "string", "minLength": 8, "maxLength": 72}}}`)

func bootstrap(r *httpapi.Request, secret string) (any, error) {
	var in api.BootstrapRequest
	if err := body.Unmarshal(r.Body, &in); err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "Malformed request body")
	}
	if err := checkBootstrapSecret(in.Secret, secret); err != nil {
		return nil, err
	}
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	// The state machine checks this too. Checking first saves the cost of hashing the password.
	if settings.GetClusterSettings(st).Bootstrapped {
		return nil, structs.Errorf(structs.KindConflict, "this cluster already has an administrator")
	}
	out := api.Administrator{UserName: "admin", ProjectName: "admin", DomainName: "Default", Password: in.Password,
		AuthURL: r.RootURL() + "/identity/v3", Region: settings.GetClusterSettings(st).Region}
	if in.UserName != "" {
		out.UserName = in.UserName
	}
	if in.ProjectName != "" {
		out.ProjectName = in.ProjectName
	}
	if out.Password == "" {
		out.Password = newPassword()
	}
	req, err := identity.Request(identity.Options{AdminUser: out.UserName, AdminProject: out.ProjectName,
		AdminPassword: out.Password, Now: structs.TimeOf(time.Now())})
	if err != nil {
		return nil, err
	}
	if _, err := identities.IdentityUpsert.Propose(r.Context(), r.Core, req); err != nil {
		return nil, err
	}
	return out, nil
}

func checkBootstrapSecret(given, secret string) error {
	if secret == "" || subtle.ConstantTimeCompare([]byte(given), []byte(secret)) != 1 {
		return structs.Errorf(structs.KindForbidden,
			"invalid secret (want the content of the file bootstrap-secret in the data directory of this server)")
	}
	return nil
}

// newPassword returns a password of 26 letters and digits with 128 random bits.
func newPassword() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // crypto/rand never fails
	return strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(b[:]))
}
