package command

import (
	"errors"
	"flag"
	"os"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/command/jobfile"
	"github.com/kilonova-cloud/kilonova/server/job"
)

// jobFile has the flags of commands that read a job file.
type jobFile struct {
	vars     keyValues
	varFiles texts
}

func (c *jobFile) flags(set *flag.FlagSet) {
	c.vars = keyValues{}
	set.Var(c.vars, "var", "Value of a variable, `NAME=VALUE`. May be given several times")
	set.Var(&c.varFiles, "var-file", "`FILE` with values of variables. May be given several times")
}

func (c *jobFile) read(s *session, path string) (*jobfile.File, error) {
	f, err := jobfile.Read(jobfile.Input{Path: path, Stdin: s.In, Vars: c.vars, VarFiles: c.varFiles,
		Getenv: os.LookupEnv})
	return f, s.mistakes(err)
}

// readChecked is read that also reports the mistakes that need no agent. Unless offline is set, it leaves
// them to the server if it can, which finds more at once.
func (c *jobFile) readChecked(s *session, path string, offline bool) (*jobfile.File, error) {
	f, err := c.read(s, path)
	if err != nil {
		return nil, err
	}
	_ = s.mistakes(f.Warnings()) // they are only printed
	if f.Rollout != nil {
		return f, s.mistakes(f.Explain(job.ValidateRollout(f.Rollout)))
	}
	if problems := job.Validate(&f.Spec); len(problems) > 0 && (offline || !job.Sendable(&f.Spec)) {
		return nil, s.mistakes(f.Explain(problems))
	}
	return f, nil
}

// mistakes prints the lines of an error about a file as they are, so that editors can follow them.
func (s *session) mistakes(err error) error {
	lines, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return err
	}
	for _, line := range lines.Unwrap() {
		s.notef("%s", printable(line.Error()))
	}
	return exitError(ExitFailed)
}

// refusal shows where in the file the mistakes are that a server has found.
func (s *session) refusal(f *jobfile.File, err error) error {
	if invalid, ok := errors.AsType[*api.InvalidError](err); ok {
		return s.mistakes(f.Explain(invalid.Problems))
	}
	return err
}
