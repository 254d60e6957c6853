package jobs

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Program is what the runner in each guest of a group places and runs.
type Program struct {
	Command []string          `codec:"c,omitempty"` // nil if the group has only files
	User    string            `codec:"u"`
	Env     map[string]string `codec:"e,omitempty"`
	Files   []File            `codec:"f,omitempty"`
}

// File is a file in the guests of a group.
type File struct {
	Path    string `codec:"p"`
	Content string `codec:"c,omitempty"`
	// Secret and SecretVersion, if set, name the content.
	Secret        string `codec:"s,omitempty"`
	SecretVersion uint64 `codec:"sv,omitempty"`
	Mode          uint32 `codec:"m"`
	Owner         string `codec:"o"`
	OnChange      string `codec:"oc,omitempty"` // "" restarts the command
}

// Files returns the files of the group's program, if it has one.
func (g *Group) Files() []File {
	if g.Program == nil {
		return nil
	}
	return g.Program.Files
}

// Digest returns a short text that differs for different values. They must have only texts and numbers.
func Digest(values ...any) string {
	text, _ := json.Marshal(values)
	return fmt.Sprintf("%.16x", sha256.Sum256(text))
}

// ProgramDigest returns the digest that the runners of a service's group must report, or "" if it has none.
func (g *Group) ProgramDigest() string {
	if len(g.Checks) == 0 {
		return ""
	}
	return g.Checks[0].Program
}

// GuestVersion returns the version whose program the slot's guest is to run. A guest that waits for its resize,
// rebuild or replacement keeps the program that it has.
func (s *Slot) GuestVersion(r state.Reader) *Version {
	if s.Prior != nil && (s.State == SlotChanging || s.Task == TaskReplace) {
		return GetVersion(r, s.Key, s.Prior.Version)
	}
	return GetVersion(r, s.Key, s.Version)
}

// GuestSpec returns the slot's group in its GuestVersion.
func (s *Slot) GuestSpec(r state.Reader) *Group { return s.GuestVersion(r).Group(s.Group) }

// LoseDisk fails the attempt of an instance in a run with a command, whose new or earlier disk would not know that
// the command has started.
func LoseDisk(tx *state.Txn, id structs.InstanceID, why string) {
	s := SlotOf(tx, id)
	if s != nil && s.Spec(tx).Program != nil {
		Interrupt(tx, id, why)
	}
}

// ParameterVariable returns the name of the environment variable that has a parameter of a run.
func ParameterVariable(name string) string {
	return "KILONOVA_PARAM_" + strings.Map(func(r rune) rune {
		if ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') {
			return r
		}
		return '_'
	}, strings.ToUpper(name))
}

// PayloadPath is where a guest finds the payload of its run.
const PayloadPath = "/etc/kilonova/payload"

// RunnerIsSilent is the reason of a slot whose host does not hear from its runner.
const RunnerIsSilent = "its runner does not report: the image needs cloud-init, with vendor data not disabled, and " +
	"user data must have ended"
