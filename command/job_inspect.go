package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		c := &jobInspect{}
		return &definition{
			name: "job inspect", usage: "[options] JOB [VERSION]", synopsis: "Print a version of a job", agent: true,
			anyJob: true, output: true, min: 1, max: 2, flags: c.flags, run: c.run,
			prose: "Prints a version as JSON, by default the present one. User data, commands, env and files are " +
				"shown only as hashes.",
		}
	})
}

type jobInspect struct{ source bool }

func (c *jobInspect) flags(set *flag.FlagSet) {
	set.BoolVar(&c.source, "source", false, "Print the file as it was submitted, and its variables to stderr")
}

func (c *jobInspect) run(ctx context.Context, s *session, args []string) error {
	number, err := versionArgument(args)
	if err != nil {
		return err
	}
	client, err := s.jobClient(ctx, args[0])
	if err != nil {
		return err
	}
	if c.source {
		return printJobSource(ctx, s, client, args[0], number)
	}
	versions, err := client.JobVersions(ctx, args[0])
	if err != nil {
		return err
	}
	for _, v := range slices.Backward(versions) {
		if number == 0 || v.Version == number {
			s.output.json = s.output.parsed == nil
			return s.print(v, nil)
		}
	}
	return fmt.Errorf("job %s has no version %d", args[0], number)
}

func printJobSource(ctx context.Context, s *session, client *api.Client, name string, version uint64) error {
	source, err := client.JobSource(ctx, name, version)
	if err != nil {
		return err
	}
	if source.Text == "" {
		return errors.New("this version was submitted without its file")
	}
	for _, name := range slices.Sorted(maps.Keys(source.Variables)) {
		s.notef("Submitted with -var %q", name+"="+source.Variables[name])
	}
	for _, name := range source.Omitted {
		s.notef("Submitted with a sensitive value of %q", name)
	}
	return s.printRaw(source, source.Text)
}
