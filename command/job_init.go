package command

import (
	"context"
	_ "embed"
	"errors"
	"io"
	"os"
)

//go:embed job_example.hcl
var exampleJob string

func init() {
	registerParent(groupUse, "job", "Keep groups of instances running",
		"Submits and manages jobs. A job is a file that describes groups of instances; the cluster keeps them so.")
	register(func() *definition {
		return &definition{
			name: "job init", usage: "[FILE]", synopsis: "Write an example of a job file", max: 1, run: runJobInit,
			prose: "Writes an example to FILE, by default example.hcl; - is stdout. It replaces no file.",
		}
	})
}

func runJobInit(_ context.Context, s *session, args []string) error {
	path := append(args, "example.hcl")[0]
	if path == "-" {
		_, err := io.WriteString(s.Out, exampleJob)
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = file.WriteString(exampleJob)
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	s.notef("Wrote %s. `kilonova job run %[1]s` runs it.", path)
	return nil
}
