package job

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/pmezard/go-difflib/difflib"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// maxDiffLines limits the lines that are compared, which takes quadratic time.
const maxDiffLines = 2000

// detailed returns a change with the lines that the caller may see, and without sensitive values. old may be nil.
func detailed(caller policy.Caller, c api.JobChange, old, v *jobs.Version) api.JobChange {
	before, after := hashedValue(old.Group(c.Group), c.Attribute), hashedValue(v.Group(c.Group), c.Attribute)
	if isSensitive(old, cmp.Or(before, c.Old)) || isSensitive(v, cmp.Or(after, c.New)) {
		for _, value := range []*string{&c.Old, &c.New} {
			if *value != "" {
				*value = "(sensitive)"
			}
		}
	} else if before != after && caller.Can(RuleSource, caller.Own()) {
		c.Diff = changedLines(before, after)
	}
	return c
}

// hashedValue returns the value of an attribute of which sourceOf keeps a hash, or "". g may be nil.
func hashedValue(g *jobs.Group, name string) string {
	variable, isVariable := strings.CutPrefix(name, "env.")
	switch {
	case g != nil && name == "user_data":
		return g.Template.UserData
	case g == nil || g.Program == nil:
		return ""
	case name == "command":
		return commandText(g.Program.Command)
	case isVariable:
		return g.Program.Env[variable]
	}
	for _, f := range g.Files() {
		switch name {
		case fileAttribute(&f, "content"):
			return f.Content
		case fileAttribute(&f, "on_change"):
			return f.OnChange
		}
	}
	return ""
}

func fileAttribute(f *jobs.File, name string) string { return fmt.Sprintf("file %q.%s", f.Path, name) }

// commandText returns a command as a file has it: a text for the shell, or a list.
func commandText(command []string) string {
	if len(command) == 0 {
		return ""
	}
	last := command[len(command)-1]
	if slices.Equal(command, api.ShellCommand(last)) {
		return last
	}
	var list strings.Builder
	encoder := json.NewEncoder(&list)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(command) // it has only texts
	return strings.TrimSpace(list.String())
}

// SensitiveHash returns what api.JobSource.Sensitive has for a text.
func SensitiveHash(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// isSensitive reports whether a version, which may be nil, hides a text, or an element of a list in JSON.
func isSensitive(v *jobs.Version, text string) bool {
	if v == nil || v.Text == nil || text == "" {
		return false
	}
	var elements []string
	_ = json.Unmarshal([]byte(text), &elements) // most texts are no lists
	return slices.ContainsFunc(append(elements, text), func(element string) bool {
		return slices.Contains(v.Text.Sensitive, SensitiveHash(element))
	})
}

// changedLines returns the lines that only one of two texts has, or "" if there are too many to compare.
func changedLines(before, after string) string {
	a, b := slices.Collect(strings.Lines(before)), slices.Collect(strings.Lines(after))
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	if max(len(a), len(b)) > maxDiffLines {
		return ""
	}
	var diff strings.Builder
	write := func(sign string, lines []string) {
		for _, line := range lines {
			diff.WriteString(sign + strings.TrimSuffix(line, "\n") + "\n")
		}
	}
	for _, op := range difflib.NewMatcher(a, b).GetOpCodes() {
		if op.Tag != 'e' { // equal
			write("-", a[op.I1:op.I2])
			write("+", b[op.J1:op.J2])
		}
	}
	return diff.String()
}
