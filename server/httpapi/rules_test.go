package httpapi

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/kilonova-cloud/kilonova/server/policy"
)

// TestRules compares the rules with Nova's default policy.
func TestRules(t *testing.T) {
	t.Parallel()
	reader, memberRoles := []string{"reader"}, []string{"member", "reader"}
	manager, admin := []string{"manager", "member", "reader"}, []string{"admin", "manager", "member", "reader"}
	service := []string{"service"}
	for _, c := range []struct {
		rule                                          *policy.Rule
		unscoped, reader, member, manager, admin, svc bool
	}{
		{Authenticated("x1"), true, true, true, true, true, true},
		{SelfOrAdmin("x2"), true, true, true, true, true, true},
		{ReaderOrAdmin("x3"), false, true, true, true, true, false},
		{MemberOrAdmin("x4"), false, false, true, true, true, false},
		{ManagerOrAdmin("x5"), false, false, false, true, true, false},
		{Admin("x6"), false, false, false, false, true, false},
		{ServiceOrAdmin("x7"), false, false, false, false, true, true},
	} {
		can := func(token *Token) bool { caller := token.Caller(nil); return caller.Can(c.rule, caller.Own()) }
		assert.False(t, can(nil), "%s without a token", c.rule.Name())
		got := []bool{can(&Token{UserID: "u"})}
		for _, roles := range [][]string{reader, memberRoles, manager, admin, service} {
			got = append(got, can(&Token{UserID: "u", ProjectID: project, Roles: roles}))
		}
		assert.Equal(t, []bool{c.unscoped, c.reader, c.member, c.manager, c.admin, c.svc}, got, c.rule.Name())
	}
}
