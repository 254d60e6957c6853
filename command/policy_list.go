package command

import (
	"context"
	"flag"
	"io"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func init() {
	registerParent(groupOperate, "policy", "Show and check access rules",
		"Shows the access rules and the effect of a policy file. The agent's setting "+
			"server.policy_file names that file.")
	register(func() *definition {
		c := &policyList{}
		return &definition{
			name: "policy list", usage: "[options]", synopsis: "Print all access rules", output: true, run: c.run,
			flags: c.file.register,
			prose: "Prints all rules with their defaults as a policy file in which every line is a comment. To " +
				"change a rule, uncomment it. With -policy-file the command prints the rules that apply with " +
				"that file, and those from the file are not comments.",
		}
	})
}

// policyFile has the flags that name a policy file.
type policyFile struct {
	path    string
	lenient bool
}

func (f *policyFile) register(set *flag.FlagSet) {
	set.StringVar(&f.path, "policy-file", "",
		"`FILE` in the format of policy.yaml. Default: none, for the default rules")
	set.BoolVar(&f.lenient, "lenient", false,
		"Only warn of unknown rules and attributes in the file, as with server.policy_lenient")
}

type policyList struct{ file policyFile }

func (c *policyList) run(_ context.Context, s *session, _ []string) error {
	set, err := s.loadPolicy(c.file)
	if err != nil {
		return err
	}
	views := []policyRule{}
	for _, r := range set.Rules() {
		views = append(views, policyRuleOf(r))
	}
	return s.print(views, func(w io.Writer) { writePolicyRules(w, views) })
}

// loadPolicy reads a policy file as a server does, and prints its notes.
func (s *session) loadPolicy(file policyFile) (*policy.Set, error) {
	set, err := config.LoadPolicy(file.path, file.lenient)
	if err != nil {
		return nil, err
	}
	for _, note := range set.Notes() {
		s.notef("Note: %s", note)
	}
	return set, nil
}
