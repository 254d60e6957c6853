package command

import (
	"context"
	"flag"

	"github.com/posener/complete"

	"github.com/kilonova-cloud/kilonova/server/job"
)

func init() {
	register(func() *definition {
		c := &jobRun{}
		return &definition{
			name: "job run", usage: "[options] FILE", synopsis: "Submit a job file", agent: true, output: true,
			min: 1, max: 1, flags: c.flags, run: c.run, complete: complete.PredictFiles("*"),
			prose: "Creates or changes a job, or continues a stopped one; - is stdin. The job then acts as you. " +
				followProse,
		}
	})
}

type jobRun struct {
	file           jobFile
	detach, output bool
}

func (c *jobRun) flags(set *flag.FlagSet) {
	c.file.flags(set)
	set.BoolVar(&c.detach, "detach", false, "Do not wait for the slots")
	set.BoolVar(&c.output, "output", false, "Submit nothing: print the JSON that would be sent")
}

func (c *jobRun) run(ctx context.Context, s *session, args []string) error {
	f, err := c.file.read(s, args[0])
	if err != nil {
		return err
	}
	if problems := job.Validate(&f.Spec); len(problems) > 0 && (c.output || !job.Sendable(&f.Spec)) {
		return s.mistakes(f.Explain(problems))
	}
	if c.output {
		s.output.json = s.output.parsed == nil
		return s.print(f.Spec, nil)
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	j, err := client.RunJob(ctx, &f.Spec)
	if err != nil {
		return s.refusal(f, err)
	}
	return s.followJob(ctx, client, j, c.detach)
}
