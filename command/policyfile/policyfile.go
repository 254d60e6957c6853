// Package policyfile prints access rules in the format of a policy file.
package policyfile

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Rule is a rule as the command line prints it.
type Rule struct {
	Block      string   `json:"block,omitempty"` // of the file that the rule belongs to, "" for the top level
	Name       string   `json:"name"`
	Check      string   `json:"check"`
	Operations []string `json:"operations"`
	Base       bool     `json:"base"`  // used only by other rules
	Where      string   `json:"where"` // file and line of the rule, "" for a default
}

// RuleOf converts a rule of a policy.
func RuleOf(r policy.Entry) Rule {
	return Rule{r.Block, r.Name, r.Check, append([]string{}, r.Operations...), r.Base, r.Where}
}

// Write prints rules, which are sorted by block. In each block the common rules come
// first.
func Write(w io.Writer, rules []Rule) {
	for len(rules) > 0 {
		block := rules[0].Block
		end := slices.IndexFunc(rules, func(v Rule) bool { return v.Block != block })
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
func (v Rule) write(w io.Writer) {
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
