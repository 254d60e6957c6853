package command

import (
	"context"

	"github.com/posener/complete"
)

func init() {
	register(func() *definition {
		c := &jobFile{}
		return &definition{
			name: "job validate", usage: "[options] FILE", synopsis: "Check a job file", min: 1, max: 1,
			flags: c.flags, run: c.validate, complete: complete.PredictFiles("*"),
			prose: "Prints all mistakes of a job file with their lines and columns; - is stdin. It needs no agent, " +
				"so it does not look for flavors, images, keys or networks.",
		}
	})
}

func (c *jobFile) validate(_ context.Context, s *session, args []string) error {
	f, err := c.readChecked(s, args[0], true)
	if err != nil {
		return err
	}
	s.notef("The job %s is valid.", f.Spec.Name)
	return nil
}
