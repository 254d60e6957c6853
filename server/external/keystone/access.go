package keystone

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/external/serviceuser"
)

var (
	errIncomplete = errors.New("its answer is incomplete")
	errNoReader   = errors.New("the service user may not read users and role assignments")
)

// HasAccess reports whether a user is enabled and has a role in a project. It returns false without an error
// only if Keystone has said so. The error is KindForbidden if the service user cannot ask about any user,
// and otherwise KindUnavailable.
func (a *Authenticator) HasAccess(ctx context.Context, user structs.UserID, project structs.ProjectID) (bool, error) {
	has, err := a.hasAccess(ctx, string(user), string(project))
	switch {
	case err == nil:
		return has, nil
	case isUnknown(err, "user") || isUnknown(err, "project"):
		return false, nil
	case errors.Is(err, errNoReader):
		return false, structs.Errorf(structs.KindForbidden, "in Keystone, %v: run `openstack role add --user %s "+
			"--system all reader`", err, a.cfg.Username)
	}
	return false, structs.Errorf(structs.KindUnavailable, "cannot ask Keystone about user %s: %s", user,
		serviceuser.Reason(err))
}

func (a *Authenticator) hasAccess(ctx context.Context, userID, projectID string) (bool, error) {
	type entity struct {
		ID        string `json:"id"`
		DomainID  string `json:"domain_id"`
		Enabled   *bool  `json:"enabled"` // a user in LDAP may lack it
		Federated []any  `json:"federated"`
	}
	isDisabled := func(e entity) bool { return e.Enabled != nil && !*e.Enabled }
	var found struct {
		User        entity `json:"user"`
		Domain      entity `json:"domain"`
		Assignments []any  `json:"role_assignments"`
	}
	if err := a.get(ctx, "users/"+url.PathEscape(userID), &found); err != nil {
		return false, err
	}
	if found.User.ID != userID {
		return false, errIncomplete
	}
	if isDisabled(found.User) {
		return false, nil
	}
	if err := a.get(ctx, "domains/"+url.PathEscape(found.User.DomainID), &found); err != nil {
		return false, err
	}
	if isDisabled(found.Domain) {
		return false, nil
	}
	query := url.Values{"user.id": {userID}, "scope.project.id": {projectID}, "effective": {"true"}}
	if err := a.get(ctx, "role_assignments?"+query.Encode(), &found); err != nil {
		return false, err
	}
	if found.Assignments == nil {
		return false, errIncomplete
	}
	// A federated user can get groups at each login, which Keystone does not store.
	return len(found.Assignments) > 0 || len(found.User.Federated) > 0, nil
}

// get reads a resource of Keystone. The service user needs the role admin in its project, or the role reader on
// the system, so get tries both logins.
func (a *Authenticator) get(ctx context.Context, path string, out any) error {
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Timeout)
	defer cancel()
	request := func(c *gophercloud.ServiceClient) error {
		_, err := c.Get(ctx, c.ServiceURL(path), out, nil) //nolint:bodyclose // the library closes it
		return err
	}
	err := a.session.do(ctx, request)
	if !gophercloud.ResponseCodeIs(err, http.StatusForbidden) {
		return err
	}
	err = a.system.do(ctx, request)
	if errors.Is(err, errLogin) || gophercloud.ResponseCodeIs(err, http.StatusForbidden) {
		return errNoReader
	}
	return err
}

// isUnknown reports whether Keystone has answered that a user or project does not exist. The status is no
// proof, because a proxy without its backend can answer 404, too.
func isUnknown(err error, noun string) bool {
	refusal := serviceuser.RefusalOf(err)
	if refusal == nil || refusal.Kind != structs.KindNotFound {
		return false
	}
	var body struct{ Error struct{ Message string } }
	_ = json.Unmarshal(refusal.Body, &body) // any other body has no message
	return strings.HasPrefix(body.Error.Message, "Could not find "+noun+":")
}
