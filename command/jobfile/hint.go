package jobfile

import (
	"fmt"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
)

// counterparts says what takes the place of a block or an attribute of Nomad.
var counterparts = map[string]string{
	"task":         "Put command, env and file blocks into the group.",
	"driver":       "A group has an image and a command.",
	"config":       "A group has an image and a command.",
	"args":         "Write command as a list.",
	"template":     `Use file "PATH" { content = templatefile(...) }.`,
	"vault":        `Use file "PATH" { secret = "NAME" }.`,
	"artifact":     "Download it in user_data or in the command.",
	"resources":    "Set flavor.",
	"service":      `Each group has a name in DNS; add check "NAME" { port = ... }.`,
	"max_parallel": "Use max_unavailable and max_surge in the group's block budget.",
	"migrate":      "Use the group's block budget.",
	"restart":      "The command is restarted by itself; see the blocks repair and batch.",
	"reschedule":   "Use the group's block repair, or retries in the block batch.",
	"datacenters":  `Use constraint "zone" in a group.`,
	"namespace":    "A job belongs to the project of your login.",
	"meta":         "Use env or metadata in a group.",
	"update":       "Put it into each group.",
	"dynamic":      "Only `kilonova job run` expands it, in a job.",

	"meta_required":    "Use required in the block parameterized.",
	"prohibit_overlap": "That is the default; overlap = true allows it.",
	"crons":            "Use cron, with one expression.",
	"meta_optional":    "Use defaults in the block parameterized.",
}

// hint returns what to add to a message of HCL about a common mistake, or "".
func hint(d *hcl.Diagnostic) string {
	_, rest, _ := strings.Cut(d.Detail, `"`)
	name, _, _ := strings.Cut(rest, `"`)
	switch {
	case d.Summary == "Unknown variable" && !strings.Contains(d.Detail, "Did you mean"):
		return " For a guest's shell, write $${NAME}."
	case d.Summary == "Variables not allowed":
		return ` A text needs quotes, as in name = "text".`
	case d.Summary == "Invalid string literal" && strings.Contains(d.Detail, "Template sequences"):
		return ` To compute a label, use a block dynamic with labels = [...].`
	case strings.HasPrefix(d.Summary, "Unsupported ") && strings.Contains(d.Detail, "not expected here"):
		return " " + counterparts[name]
	}
	return ""
}

// Warnings returns a line for each user data that cloud-init would ignore, or nil.
func (f *File) Warnings() error {
	spec, prefix := &f.Spec, ""
	if f.Rollout != nil && len(f.Rollout.Regions) > 0 {
		spec, prefix = &f.Rollout.Regions[0].Job, "/regions/0/job"
	}
	var problems []api.Problem
	for i, g := range spec.Groups {
		warn := func(text string) {
			problems = append(problems, api.Problem{Path: fmt.Sprintf("%s/groups/%d/user_data", prefix, i),
				Message: "warning: guests will not run this user data, " + text})
		}
		text := strings.TrimSpace(g.UserData)
		switch {
		case strings.HasPrefix(text, "#!") && !strings.HasPrefix(g.UserData, "#!"):
			warn("which has spaces or lines before #! (want <<-EOT, which removes the indentation)")
		case cloudConfigKey.MatchString(text) && !strings.HasPrefix(text, "#!") && !userDataType.MatchString(text):
			warn("which lacks the first line #cloud-config")
		}
	}
	return f.Explain(problems)
}

var (
	cloudConfigKey = lazyregexp.New(`(?m)^\s*"?(packages?\w*|runcmd|bootcmd|write_files|users|ssh_\w+|hostname)"?:`)
	userDataType   = lazyregexp.New(`(?i)^(#cloud-|## template|content-type|mime-version)`)
)
