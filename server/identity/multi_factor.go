package identity

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
)

// loginMethods are the authentication methods that multi-factor rules may require. Rules ignore
// other methods, as in Keystone.
var loginMethods = []string{"password", "token", "totp", "application_credential"}

// MultiFactorRules returns the sets of authentication methods of which a login has to satisfy one.
// It returns nil if the user has no rules or has them switched off.
func MultiFactorRules(u *identities.User) [][]string {
	if u == nil || u.Options == nil || u.Options.MultiFactor != nil && !*u.Options.MultiFactor {
		return nil
	}
	var rules [][]string
	for _, listed := range u.Options.MultiFactorRules {
		var rule []string
		for _, method := range listed {
			if slices.Contains(loginMethods, method) && !slices.Contains(rule, method) {
				rule = append(rule, method)
			}
		}
		if len(rule) > 0 {
			rules = append(rules, rule)
		}
	}
	return rules
}

// SufficientMethods reports whether a login with these methods satisfies the user's multi-factor
// rules. Rules that name only unknown methods require nothing, because they would lock the user
// out.
func SufficientMethods(u *identities.User, methods ...string) bool {
	rules := MultiFactorRules(u)
	return len(rules) == 0 || slices.ContainsFunc(rules, func(rule []string) bool {
		return !slices.ContainsFunc(rule, func(method string) bool { return !slices.Contains(methods, method) })
	})
}
