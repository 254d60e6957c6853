package httpapi

import (
	"cmp"
	"encoding/json"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/audit"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// ruleAccessRules stands for the access rules of an application credential in the audit log.
var ruleAccessRules = policy.Fixed("access_rules", "!")

// Limits of what a client can put into a record.
const (
	maxAuditText   = 512
	maxAuditFields = 32
)

// isAudited reports whether the request is recorded even if no rule refuses it. Those who manage a
// domain count as administrators.
func (c *call) isAudited() bool {
	if c.h.opts.Audit == nil || c.request == nil || c.request.Route == nil {
		return false
	}
	t, reads := c.token, c.r.Method == http.MethodGet || c.r.Method == http.MethodHead
	return c.request.Route.Audited || t != nil && !reads &&
		(t.System || t.DomainID != "" || t.Has("admin") || c.request.Caller.IsAdmin())
}

// isRefused reports whether a rule has refused the request, or the credentials in its body were
// wrong. Requests without a valid token say nothing about anybody.
func (c *call) isRefused() bool {
	status := c.w.code()
	return status == http.StatusForbidden || status >= 400 && c.refused.Load() != nil ||
		status == http.StatusUnauthorized && c.request != nil
}

// audit records the request after its response, if it belongs in the audit log.
func (c *call) audit() {
	if c.h.opts.Audit == nil || !c.isRefused() && !c.isAudited() {
		return
	}
	address, _, _ := net.SplitHostPort(c.r.RemoteAddr)
	r := &audit.Record{Time: c.started.UTC(), RequestID: c.id, Address: address, Service: c.service.Name,
		Method: c.r.Method, Path: clip(loggedPath(c.r.URL.Path)), Status: c.w.code(), Result: audit.Done}
	if t := c.token; t != nil {
		r.Caller = &audit.Caller{UserID: t.UserID, UserName: t.UserName, ProjectID: t.ProjectID, DomainID: t.DomainID,
			System: t.System, TrustID: t.TrustID, ApplicationCredentialID: t.ApplicationCredID, AuditID: t.AuditID}
	}
	if req := c.request; req != nil && req.Route != nil {
		r.Action, r.Fields = req.Route.Action, fieldsOf(req.Body)
		if req.Route.Rule != Anyone {
			r.Rule = req.Route.Rule.Name()
		}
	}
	switch {
	case c.isRefused():
		r.Result = audit.Refused
		if rule := c.refused.Load(); rule != nil {
			r.Rule = rule.Name()
		}
	case r.Status >= 400:
		r.Result = audit.Failed
	default:
		r.Created = idOf(c.head)
	}
	c.h.opts.Audit(r)
}

func clip(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxAuditText)], "")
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

// fieldsOf returns the names of the fields in a request's body. Their values may be secrets.
func fieldsOf(body []byte) []string {
	names := slices.Sorted(maps.Keys(objectOf(body)))
	names = slices.DeleteFunc(names, func(name string) bool { return len(name) > 64 })
	return names[:min(len(names), maxAuditFields)]
}

// idOf returns the id of the resource in a response, or "".
func idOf(body []byte) string {
	members := objectOf(body)
	id := cmp.Or(string(members["id"]), string(members["uuid"]))
	return clip(strings.Trim(id, `"`))
}
