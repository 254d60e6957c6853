package walk

import "slices"

// user is a kind of caller, as the real services would see its token. The section of setup.tsv with
// its name grants the roles and logs in.
type user struct {
	name      string
	scope     string // "" without a valid token
	roles     []string
	delegated string // "trust" or "application"
	onlyRoute string // the only route that its access rules list
}

var (
	reader  = []string{"reader"}
	member  = []string{"reader", "member"}
	manager = []string{"reader", "member", "manager"}
	admin   = []string{"reader", "member", "manager", "admin"}
)

var users = []*user{
	{name: "no token"},
	{name: "forged token"},
	{name: "unscoped", scope: "unscoped"},
	{name: "unrelated role", scope: "project"},
	{name: "reader", scope: "project", roles: reader},
	{name: "member", scope: "project", roles: member},
	{name: "manager", scope: "project", roles: manager},
	{name: "service", scope: "project", roles: []string{"service"}},
	{name: "trustee", scope: "project", roles: reader, delegated: "trust"},
	{name: "application", scope: "project", roles: member, delegated: "application"},
	{name: "access rules", scope: "project", roles: member, delegated: "application",
		onlyRoute: "/compute/v2.1 GET /servers"},
	{name: "domain reader", scope: "domain", roles: reader},
	{name: "domain manager", scope: "domain", roles: manager},
	{name: "domain admin", scope: "domain", roles: admin},
	{name: "system reader", scope: "system", roles: reader},
	{name: "system admin", scope: "system", roles: admin},
	{name: "project admin", scope: "project", roles: admin},
}

// seesAll reports whether the answers to a row may show other projects and hosts to the user.
func (u *user) seesAll(b rulebook, r *row) bool {
	switch {
	case slices.Contains(u.roles, "admin"):
		return u.scope != "domain"
	case u.scope == "system":
		return r.upstream == "keystone" || slices.Contains(r.rules, "metrics") // Prometheus discovers the hosts
	}
	// The role service counts only where a rule names it.
	return slices.Contains(u.roles, "service") && b.allows(r, u, foreign) &&
		(!b.allows(r, &user{scope: u.scope}, foreign) || slices.Contains(r.rules, "service_sees_all"))
}

// token logs in as the user.
func (c *cloud) token(u *user) string {
	switch u.name {
	case "no token":
		return ""
	case "forged token":
		forged := []byte(c.vars[shared]["root"])
		if i := len(forged) / 2; forged[i] == 'A' {
			forged[i] = 'B'
		} else {
			forged[i] = 'A'
		}
		return string(forged)
	}
	c.run(u.name, own)
	return c.vars[own]["caller"]
}
