package keystone

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack"
	"github.com/gophercloud/gophercloud/v2/openstack/identity/v3/tokens"
	"github.com/gophercloud/gophercloud/v2/openstack/identity/v3/trusts"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/external/serviceuser"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// trustTokenLeft is the least time for which a token of a trust is still valid when it is handed out.
const trustTokenLeft = 10 * time.Minute

// Delegate returns a trust by which the service user can act as the caller, with the caller's roles in its
// project. It uses an equal trust again, because only the caller could delete one.
func (a *Authenticator) Delegate(ctx context.Context, caller policy.Caller) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Timeout)
	defer cancel()
	own, err := a.session.client(ctx)
	if err != nil {
		return "", a.unavailable(err)
	}
	service, err := a.Verify(own.Token())
	if err != nil {
		a.session.drop(own)
		return "", a.unavailable(err)
	}
	provider, err := a.cfg.provider()
	if err != nil {
		return "", err
	}
	provider.SetToken(caller.Token.Reveal())
	user := &gophercloud.ServiceClient{ProviderClient: provider, Endpoint: own.Endpoint}
	want := trusts.CreateOpts{TrustorUserID: string(caller.UserID), TrusteeUserID: string(service.UserID),
		ProjectID: string(caller.ProjectID), Impersonation: true}
	for i, name := range caller.Claims.Roles {
		if slices.Contains(caller.Roles, name) {
			want.Roles = append(want.Roles, trusts.Role{ID: string(caller.Claims.RoleIDs[i])})
		}
	}
	trust, err := findTrust(ctx, user, &want)
	if err == nil && trust == nil {
		trust, err = trusts.Create(ctx, user, want).Extract()
	}
	if refused, ok := errors.AsType[gophercloud.ErrUnexpectedResponseCode](err); ok && refused.Actual < 500 {
		return "", structs.Errorf(structs.KindForbidden, "Keystone makes no trust for this token: %s (want a token "+
			"that does not come from a trust or a restricted application credential)", serviceuser.Reason(err))
	} else if err != nil {
		return "", a.unavailable(err)
	}
	return trust.ID, nil
}

func findTrust(ctx context.Context, user *gophercloud.ServiceClient, want *trusts.CreateOpts) (*trusts.Trust, error) {
	pages, err := trusts.List(user, trusts.ListOpts{TrustorUserID: want.TrustorUserID}).AllPages(ctx)
	if err != nil {
		return nil, err
	}
	all, err := trusts.ExtractTrusts(pages)
	if err != nil {
		return nil, err
	}
	for _, listed := range all {
		if listed.TrusteeUserID != want.TrusteeUserID || listed.ProjectID != want.ProjectID || !listed.Impersonation ||
			!listed.ExpiresAt.IsZero() || listed.RemainingUses != 0 {
			continue
		}
		t, err := trusts.Get(ctx, user, listed.ID).Extract() // the list has no roles
		if err != nil {
			return nil, err
		}
		if len(t.Roles) == len(want.Roles) && !slices.ContainsFunc(t.Roles, func(r trusts.Role) bool {
			return !slices.Contains(want.Roles, trusts.Role{ID: r.ID})
		}) {
			return t, nil
		}
	}
	return nil, nil
}

// Assume returns a token of a trust that Delegate has made. It returns KindUnauthorized if Keystone does not
// honour the trust any more.
func (a *Authenticator) Assume(ctx context.Context, trustID string) (string, *policy.Token, error) {
	if trustID == "" { // Keystone would issue a token of the service user itself
		return "", nil, errInvalid
	}
	if text, ok := a.trusted.Get(trustID); ok {
		if t, err := a.Verify(text); err == nil && t.ExpiresAt.Time().Sub(a.cfg.Now()) > trustTokenLeft {
			return text, t, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Timeout)
	defer cancel()
	if _, err := a.session.client(ctx); err != nil { // so that a refusal below is about the trust
		return "", nil, a.unavailable(err)
	}
	provider, err := a.cfg.provider()
	if err != nil {
		return "", nil, err
	}
	identity, err := openstack.NewIdentityV3(provider, gophercloud.EndpointOpts{})
	if err != nil {
		return "", nil, a.unavailable(err)
	}
	login := a.cfg.options()
	login.Scope = &gophercloud.AuthScope{TrustID: trustID}
	text, err := tokens.Create(ctx, identity, &login).ExtractTokenID()
	if refused, ok := errors.AsType[gophercloud.ErrUnexpectedResponseCode](err); ok &&
		slices.Contains([]int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound}, refused.Actual) {
		return "", nil, errInvalid
	} else if err != nil {
		return "", nil, a.unavailable(err)
	}
	a.trusted.Add(trustID, text)
	t, err := a.Verify(text)
	return text, t, err
}
