package command

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/job"
)

func init() {
	register(func() *definition {
		c := &jobDispatch{}
		return &definition{
			name: "job dispatch", usage: "[options] JOB [PAYLOAD]", synopsis: "Start a run of a batch job", agent: true,
			output: true, min: 1, max: 2, flags: c.flags, run: c.run,
			prose: "Starts a run, also of a periodic job, and waits for its end. PAYLOAD is a file for its guests; - " +
				"is stdin. The exit code is 1 unless the run is complete. An interrupt ends only the waiting.",
		}
	})
}

type jobDispatch struct {
	follower
	request api.DispatchRequest
}

func (c *jobDispatch) flags(set *flag.FlagSet) {
	c.follower.flags(set)
	c.request.Parameters = map[string]string{}
	set.Var(keyValues(c.request.Parameters), "meta", "A parameter, `KEY=VALUE`. May be given several times")
	set.StringVar(&c.request.IdempotencyKey, "idempotency-key", "",
		"Start no second run with this `KEY`, and wait for the first")
}

func (c *jobDispatch) run(ctx context.Context, s *session, args []string) (err error) {
	if len(args) == 2 {
		if c.request.Payload, err = readPayload(s.In, args[1]); err != nil {
			return err
		}
	}
	if err := c.open(ctx, s, args[0]); err != nil {
		return err
	}
	run, err := c.client.DispatchJob(ctx, args[0], c.request)
	if err != nil {
		return err
	}
	return c.followRun(ctx, run)
}

func readPayload(in io.Reader, path string) ([]byte, error) {
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer func() { _ = file.Close() }()
		in = file
	}
	payload, err := io.ReadAll(io.LimitReader(in, job.MaxPayload+1))
	if len(payload) > job.MaxPayload {
		return nil, fmt.Errorf("the payload is too large (want at most %d KiB)", job.MaxPayload>>10)
	}
	return payload, err
}
