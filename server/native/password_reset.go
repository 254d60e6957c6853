package native

import (
	"cmp"
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/identity"
)

// PasswordResetRoute returns the route of BootstrapService by which the owner of a server's data
// directory sets a user's password. redeem checks the request's secret; nil refuses all.
func PasswordResetRoute(o identity.Options, redeem func(secret string) bool) httpapi.Route {
	return httpapi.Route{Method: http.MethodPut, Path: "/reset-password", Rule: httpapi.Anyone, Body: resetSchema,
		Audited: true,
		Doc:     doc("resetPassword", "Set a password with the secret in a data directory", api.PasswordReset{}),
		Handler: func(r *httpapi.Request) (any, error) { return resetPassword(r, o, redeem) }}
}

var resetSchema = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
	"secret": {"type": "string"}, "password": {"type": "string"},
	"user_name": {"type": "string", "minLength": 1, "maxLength": 255},
	"domain_name": {"type": "string", "minLength": 1, "maxLength": 64}}}`)

func resetPassword(r *httpapi.Request, o identity.Options, redeem func(string) bool) (any, error) {
	var in api.PasswordReset
	if err := body.Unmarshal(r.Body, &in); err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "Malformed request body")
	}
	if redeem == nil || !redeem(in.Secret) {
		return nil, structs.Errorf(structs.KindForbidden,
			"invalid secret (want the content of the file reset-secret in the data directory of this server)")
	}
	if n := len(in.Password); n > 0 && (n < 8 || n > 72) { // the schema's error would repeat the password
		return nil, structs.Errorf(structs.KindInvalid, "the password has %d bytes (want 8 to 72)", n)
	}
	out := api.PasswordReset{DomainName: cmp.Or(in.DomainName, "Default"), Password: cmp.Or(in.Password, newPassword())}
	u, err := identity.New(r.Core, o).ResetPassword(r.Context(), out.DomainName, cmp.Or(in.UserName, "admin"),
		out.Password)
	if err != nil {
		return nil, err
	}
	r.Account, out.UserName = u.ID, u.Name
	return out, nil
}
