package command

import (
	"context"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"

	identity "github.com/gophercloud/gophercloud/v2/openstack/identity/v3/tokens"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func init() {
	register(func() *definition {
		c := &policyCheck{}
		return &definition{
			name: "policy check", usage: "[options] [RULE]", synopsis: "Check what a token may do", agent: true,
			output: true, max: 1, run: c.run, flags: c.register,
			prose: "Evaluates all access rules, or one, as a server with that policy file does, and prints " +
				"which ones allow access. The caller has the roles, project and user of the flags, or those " +
				"of the cloud's token if there are no such flags. The target belongs to the same project and " +
				"user, unless -target-project and -target-user name others. With one RULE the exit code is 1 " +
				"if the rule denies access.",
		}
	})
}

type policyCheck struct {
	file                      policyFile
	roles, project, user      string
	targetProject, targetUser string
	named                     bool // by flags
}

func (c *policyCheck) register(set *flag.FlagSet) {
	caller := func(to *string) func(string) error {
		return func(text string) error { *to, c.named = text, true; return nil }
	}
	c.file.register(set)
	set.Func("token-roles", "`ROLES` of the caller, separated by commas: member,reader. They imply no other roles "+
		"here. "+
		"Default: those of the cloud's token", caller(&c.roles))
	set.Func("project", "`ID` of the caller's project", caller(&c.project))
	set.Func("user", "`ID` of the caller", caller(&c.user))
	set.StringVar(&c.targetProject, "target-project", "",
		"`ID` of the project that owns the target. Default: the caller's project")
	set.StringVar(&c.targetUser, "target-user", "", "`ID` of the user who owns the target. Default: the caller")
}

// ruleResult is a rule and whether it allows the access.
type ruleResult struct {
	policyRule
	Allowed bool `json:"allowed"`
	path    string
}

func (c *policyCheck) run(ctx context.Context, s *session, args []string) error {
	set, err := s.loadPolicy(c.file)
	if err != nil {
		return err
	}
	who, err := c.callerOf(ctx, s)
	if err != nil {
		return err
	}
	who.Rules = set
	what := who.Own()
	if c.targetProject != "" {
		what.ProjectID = structs.ProjectID(c.targetProject)
	}
	if c.targetUser != "" {
		what.UserID = structs.UserID(c.targetUser)
	}
	what.Attributes = what.OwnerAttributes()
	results := []ruleResult{}
	for _, r := range set.Rules() {
		if len(args) == 0 || r.Path() == args[0] {
			results = append(results, ruleResult{policyRuleOf(r), set.Evaluate(r, who, what), r.Path()})
		}
	}
	if len(results) == 0 {
		return usagef("unknown rule %q; `kilonova policy list` prints the rules", args[0])
	}
	err = s.print(results, func(w io.Writer) {
		rows := [][]string{{"Rule", "Answer", "Check"}}
		for _, j := range results {
			rows = append(rows, []string{j.path, j.answer(), j.Check})
		}
		table(w, rows)
	})
	if err == nil && len(args) == 1 && !results[0].Allowed {
		return exitError(ExitFailed)
	}
	return err
}

func (j ruleResult) answer() string {
	if j.Allowed {
		return "allowed"
	}
	return "denied"
}

// callerOf returns the caller that the flags describe, else the user of the cloud's token.
func (c *policyCheck) callerOf(ctx context.Context, s *session) (policy.Caller, error) {
	if c.named {
		roles := strings.FieldsFunc(c.roles, func(r rune) bool { return r == ',' || r == ' ' })
		return policy.Caller{Authenticated: true, UserID: structs.UserID(c.user),
			ProjectID: structs.ProjectID(c.project), Roles: roles}, nil
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return policy.Caller{}, err
	}
	result, ok := connection.provider.GetAuthResult().(identity.CreateResult)
	if !ok {
		return policy.Caller{}, fmt.Errorf("the cloud's token has no roles (want -token-roles, -project and -user)")
	}
	var token struct {
		User    struct{ ID string }
		Project struct{ ID string }
		Roles   []struct{ Name string }
	}
	if err := result.ExtractInto(&token); err != nil {
		return policy.Caller{}, fmt.Errorf("read the token's roles: %w", err)
	}
	who := policy.Caller{Authenticated: true, UserID: structs.UserID(token.User.ID),
		ProjectID: structs.ProjectID(token.Project.ID)}
	for _, r := range token.Roles {
		who.Roles = append(who.Roles, r.Name)
	}
	slices.Sort(who.Roles)
	return who, nil
}
