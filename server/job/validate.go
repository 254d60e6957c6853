package job

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
)

// The limits of a spec.
const (
	MaxBytes          = 256 << 10 // in JSON
	MaxSourceBytes    = 192 << 10 // beside that
	maxGroups         = 32
	maxNetworks       = 16  // of a group
	maxSecurityGroups = 32  // of a network
	maxRestarts       = 100 // and retries
	maxChecks         = 8
	maxVolumes        = 16
	maxRules          = 16   // of each kind in a group
	maxValues         = 64   // of a rule
	maxProblems       = 1000 // that are reported
)

var (
	jobName     = regexp.MustCompile(`^[a-z][a-z0-9-]{0,29}$`)
	groupName   = regexp.MustCompile(`^[a-z]([a-z0-9-]{0,14}[a-z0-9])?$`)
	blockName   = regexp.MustCompile(`^[a-zA-Z0-9][\w.-]{0,29}$`)
	placeholder = regexp.MustCompile(`{{ *(slot|job)\.\w* *}}`)
)

// Problems are the mistakes in a spec.
type Problems []api.Problem

func (p Problems) Error() string {
	if len(p) == 1 {
		return p[0].Message
	}
	return fmt.Sprintf("%s (the first of %d mistakes)", p[0].Message, len(p))
}

// scope is a block of a spec, in which problems are noted.
type scope struct {
	all        *Problems
	path, name string
}

// add notes a problem with a field of the block, or for "" with the block itself.
func (s scope) add(field, format string, args ...any) {
	if len(*s.all) == maxProblems {
		return
	}
	*s.all = append(*s.all, api.Problem{Path: strings.TrimSuffix(s.path+"/"+field, "/"),
		Message: clip.Middle(s.name+fmt.Sprintf(format, args...), maxReason)})
}

// block returns the scope of a labelled block in s.
func (s scope) block(kind string, i int, label string) scope {
	list := strings.Replace(kind+"s", "ys", "ies", 1)
	return scope{s.all, fmt.Sprintf("%s/%s/%d", s.path, list, i), fmt.Sprintf("%s%s %.40q: ", s.name, kind, label)}
}

// only returns the scope of a block without a label in s.
func (s scope) only(kind string) scope { return scope{s.all, s.path + "/" + kind, s.name} }

// duration returns the value of a field, or its default.
func (s scope) duration(field, text string, def, least, most time.Duration) time.Duration {
	d, err := time.ParseDuration(cmp.Or(text, def.String()))
	if err != nil || d < least || d > most {
		s.add(field, "invalid %s %.40q (want a duration from %q to %q)", field, text, brief(least), brief(most))
		return def
	}
	return d
}

// brief returns a duration as people write it.
func brief(d time.Duration) string {
	return strings.Replace(strings.Replace(d.String(), "m0s", "m", 1), "h0m", "h", 1)
}

// number returns the value of a field, or least if it is out of bounds.
func (s scope) number(field string, n, least, most int) int {
	if n < least || n > most {
		s.add(field, "invalid %s %d (want %d to %d)", field, n, least, most)
		return least
	}
	return n
}

// atMost returns the first blocks of a kind, and notes a problem if there are more.
func atMost[T any](in scope, kind string, blocks []T, most int) []T {
	if len(blocks) > most {
		first := scope{in.all, in.block(kind, most, "").path, in.name} // of those past the limit
		first.add("", "%d %s blocks are too many (want at most %d)", len(blocks), kind, most)
	}
	return blocks[:min(len(blocks), most)]
}

// label notes a problem if the label of a block is malformed, or is among those seen before.
func (s scope) label(name string, seen map[string]bool) {
	if !blockName.MatchString(name) {
		s.add("name", "invalid name (want 1 to 30 letters, digits and _.-)")
	} else if seen[name] {
		s.add("name", "another block has this name")
	}
	seen[name] = true
}

// Validate returns the mistakes that a spec has in any cloud.
func Validate(spec *api.JobSpec) Problems {
	_, problems := parse(spec)
	return problems
}

// Sendable reports whether a request can carry the spec to a server, which finds more mistakes than Validate.
func Sendable(spec *api.JobSpec) bool {
	return jobName.MatchString(spec.Name) && sizeOf(spec) <= MaxBytes
}

func sizeOf(spec *api.JobSpec) int {
	bare := *spec
	bare.Source = nil
	return jsonSize(bare)
}

func jsonSize(v any) int {
	text, _ := json.Marshal(v) // it has only texts and numbers
	return len(text)
}
