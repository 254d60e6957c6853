package command

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/policy"
)

// policyRule is a rule as the command line prints it.
type policyRule struct {
	Block      string   `json:"block,omitempty"` // of the file that the rule belongs to, "" for the top level
	Name       string   `json:"name"`
	Check      string   `json:"check"`
	Operations []string `json:"operations"`
	Base       bool     `json:"base"`  // used only by other rules
	Where      string   `json:"where"` // file and line of the rule, "" for a default
}

// policyRuleOf converts a rule of a policy.
func policyRuleOf(r policy.Entry) policyRule {
	return policyRule{r.Block, r.Name, r.Check, append([]string{}, r.Operations...), r.Base, r.Where}
}

// writePolicyRules prints rules, which are sorted by block. In each block the common rules come
// first.
func writePolicyRules(w io.Writer, rules []policyRule) {
	for len(rules) > 0 {
		block := rules[0].Block
		end := slices.IndexFunc(rules, func(v policyRule) bool { return v.Block != block })
		if end < 0 {
			end = len(rules)
		}
		if block != "" {
			_, _ = fmt.Fprintf(w, "%s:\n", block) // valid even if all of its rules are comments
		}
		for _, base := range []bool{true, false} {
			for _, v := range rules[:end] {
				if v.Base == base {
					v.write(w)
				}
			}
		}
		rules = rules[end:]
	}
}

// write prints the rule as lines of a policy file.
func (v policyRule) write(w io.Writer) {
	indent, mark := "", "#"
	if v.Block != "" {
		indent = "  "
	}
	if v.Where != "" {
		mark = ""
	}
	for _, o := range v.Operations {
		_, _ = fmt.Fprintf(w, "%s# %s\n", indent, o)
	}
	_, _ = fmt.Fprintf(w, "%s%s\"%s\": %s\n\n", indent, mark, v.Name, yamlText(v.Check))
}

// yamlText quotes a check for YAML.
func yamlText(text string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text) + `"`
}
