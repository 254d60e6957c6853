package httpapi

import (
	"cmp"
	"encoding/json"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// ruleAccessRules stands for the access rules of an application credential in the audit log.
var ruleAccessRules = policy.Fixed("access_rules", "!")

// Limits of what a client can put into a record.
const (
	maxAuditText   = 256
	maxAuditFields = 32
)

// byAdministrator reports whether an administrator of the cloud has sent the request.
func (c *call) byAdministrator() bool {
	t, r := c.token, c.request
	return administers(t) || r != nil && (r.ByAdministrator || t != nil && t.DomainID == "" && r.Caller.IsAdmin())
}

// isAudited reports whether the request is recorded even if no rule refuses it.
func (c *call) isAudited() bool {
	if c.h.opts.Audit == nil || c.request == nil {
		return false
	}
	method := c.r.Method
	if c.service.Signed != nil {
		method = c.request.Route.Method
	}
	writes := method != http.MethodGet && method != http.MethodHead
	return c.request.Route != nil && c.request.Route.Audited ||
		writes && (c.byAdministrator() || c.token.Has("service"))
}

// isRefused reports whether a rule has refused the request, or the credentials in its body were
// wrong. Requests without a valid token say nothing about anybody. An administrator's change that
// gets 403 for another reason, such as a quota, stays with the other changes.
func (c *call) isRefused() bool {
	status := c.w.code()
	return status >= 400 && c.refused.Load() != nil || status == http.StatusUnauthorized && c.request != nil ||
		status == http.StatusForbidden && !(c.byAdministrator() && c.isAudited())
}

// audit records the request after its response, if it belongs in the audit log.
func (c *call) audit() {
	if c.h.opts.Audit == nil || c.forwarded {
		return
	}
	result, byAdministrator := c.result(), c.byAdministrator()
	if result != audit.Refused && (!c.isAudited() || result == audit.Failed && !byAdministrator) {
		return
	}
	address, _, _ := net.SplitHostPort(c.r.RemoteAddr)
	r := &audit.Record{Time: c.started.UTC(), RequestID: c.id, Address: address, Service: c.service.Name,
		Method: c.r.Method, Path: plain(cmp.Or(c.opened.Path, loggedPath(c.r.URL.Path))), Status: c.w.code(),
		Result: result, ByAdministrator: byAdministrator}
	if t := c.token; t != nil {
		r.Caller = &audit.Caller{UserID: t.UserID, UserName: t.UserName, ProjectID: t.ProjectID, DomainID: t.DomainID,
			System: t.System, TrustID: t.TrustID, ApplicationCredentialID: t.ApplicationCredID, AuditID: t.AuditID}
	}
	if req := c.request; req != nil && req.Route != nil {
		r.Action, r.Fields, r.Account = req.Route.Action, fieldsOf(req.Body), req.Account
		if req.Route.Rule != Anyone && result != audit.Refused {
			r.Rule = req.Route.Rule.Name()
		}
	}
	if rule := c.refused.Load(); rule != nil && result == audit.Refused {
		r.Rule = rule.Name()
	} else if result == audit.Done {
		r.Created = idOf(c.head)
	}
	c.h.opts.Audit(r)
}

func (c *call) result() audit.Result {
	switch status := c.w.code(); {
	case c.isRefused():
		return audit.Refused
	case c.aborted || status >= 500 && status != http.StatusNotImplemented:
		return audit.Unknown
	case status >= 400:
		return audit.Failed
	}
	return audit.Done
}

// plain shortens a client's text, and replaces the characters that JSON would write as escapes.
func plain(text string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' || strings.ContainsRune(`"\<>&`, r) {
			return '?'
		}
		return r
	}, text[:min(len(text), maxAuditText)])
}

// objectOf returns the members of a JSON object, or those of its only member if that is an object.
// Most APIs wrap a resource in its name.
func objectOf(body []byte) (members map[string]json.RawMessage) {
	if json.Unmarshal(body, &members) == nil && len(members) == 1 {
		for _, value := range members { // order-free: there is one
			var inner map[string]json.RawMessage
			if json.Unmarshal(value, &inner) == nil && inner != nil {
				return inner
			}
		}
	}
	return members
}

// fieldsOf returns the names of the fields in a request's body, or the paths of a JSON patch. Their
// values may be secrets. "..." stands for those that do not fit.
func fieldsOf(body []byte) []string {
	names := slices.Sorted(maps.Keys(objectOf(body)))
	var patch []struct{ Path string }
	if len(names) == 0 && json.Unmarshal(body, &patch) == nil {
		for _, change := range patch {
			names = append(names, change.Path)
		}
	}
	if len(names) > maxAuditFields {
		rest := names[maxAuditFields:]
		names = append(names[:maxAuditFields:maxAuditFields], "...")
		if slices.Contains(rest, "password") { // it must not be hidden behind others
			names = append(names, "password")
		}
	}
	for i, name := range names {
		names[i] = plain(name[:min(len(name), 64)])
	}
	return names
}

// idOf returns the id of the resource in a response, or "".
func idOf(body []byte) string {
	members := objectOf(body)
	id := cmp.Or(string(members["id"]), string(members["uuid"]))
	return plain(strings.Trim(id, `"`))
}
