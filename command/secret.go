package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net/http"

	"github.com/posener/complete"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/server/job"
)

func init() {
	registerParent(groupUse, "secret", "Keep passwords and keys for jobs",
		"Manages the secrets of a project. A job writes them to files in its guests.")
	register(func() *definition {
		c := &secretPut{}
		return &definition{
			name: "secret put", usage: "[options] NAME [FILE]", synopsis: "Create or change a secret", agent: true,
			output: true, min: 1, max: 2, flags: c.flags, run: c.run, complete: complete.PredictFiles("*"),
			prose: "Stores the bytes of a file or of stdin, up to 64 KiB; a terminal asks for one line. Jobs keep " +
				"the version that they have, until `kilonova job run` or -deploy.",
		}
	})
	register(func() *definition {
		return &definition{
			name: "secret list", usage: "[options]", synopsis: "List secrets", agent: true, output: true,
			run: runSecretList, prose: "Lists the secrets of the project, and the jobs that use them.",
		}
	})
	register(func() *definition {
		return &definition{
			name: "secret get", usage: "[options] NAME", synopsis: "Print a secret", agent: true, output: true,
			min: 1, max: 1, run: runSecretGet, prose: "Prints the newest value as it is. The audit log records that.",
		}
	})
	register(func() *definition {
		return &definition{
			name: "secret delete", usage: "[options] NAME", synopsis: "Delete a secret", agent: true, min: 1, max: 1,
			run: runSecretDelete, prose: "Deletes all versions of a secret that no job uses.",
		}
	})
}

// secretClient returns the client for a command about a secret.
func (s *session) secretClient(ctx context.Context, name string) (*api.Client, error) {
	if err := job.CheckSecretName(name); err != nil { // NAME=VALUE must not reach a URL
		return nil, usagef("%v", err)
	}
	return s.native(ctx)
}

type secretPut struct{ deploy bool }

func (c *secretPut) flags(set *flag.FlagSet) {
	set.BoolVar(&c.deploy, "deploy", false, "Give the new version to each job that uses the secret, and wait for "+
		"that. These jobs then act as you")
}

func (c *secretPut) run(ctx context.Context, s *session, args []string) error {
	client, err := s.secretClient(ctx, args[0])
	if err != nil {
		return err
	}
	value, err := s.readSecret(ctx, append(args, "-")[1])
	if err != nil {
		return err
	}
	secret, err := client.PutSecret(ctx, args[0], value)
	if err != nil {
		return err
	}
	err = s.print(secret, func(w io.Writer) { _, _ = fmt.Fprintf(w, "%s  version %d\n", secret.Name, secret.Version) })
	switch {
	case err != nil || len(secret.Outdated) == 0:
		return err
	case c.deploy:
		return deploySecret(ctx, *s, client, &secret)
	}
	s.notef("These jobs keep an older version until `kilonova job run` or -deploy: %s", joined(secret.Outdated))
	return nil
}

func (s *session) readSecret(ctx context.Context, path string) ([]byte, error) {
	if path == "-" {
		line, err := s.askPassword(ctx, "Value")
		if !errors.Is(err, errNoTerminal) {
			return []byte(line), err
		}
	}
	value, err := s.readInput(path, jobs.MaxSecretBytes)
	if errors.Is(err, fs.ErrNotExist) { // the name may be the value
		return nil, errors.New("the file does not exist (want the value in a file or on stdin, not as an argument)")
	}
	return value, err
}

// deploySecret renews the secret in one job after the other. A failed deployment ends that, because the value
// may be wrong.
func deploySecret(ctx context.Context, s session, client *api.Client, secret *api.Secret) (result error) {
	s.Out, s.output = s.Err, outputFlags{} // stdout has the secret's record alone
	for _, name := range secret.Outdated {
		j, err := client.RenewJobSecret(ctx, name, secret.Name)
		if api.IsStatus(err, http.StatusConflict) {
			s.notef("%s keeps its version: %s", name, printable(err.Error()))
			result = exitError(ExitFailed)
			continue
		}
		f := follower{session: &s, client: client, detach: j.Type == "batch"}
		err = f.follow(ctx, j, err)
		if err != nil && !errors.Is(err, exitError(ExitWaiting)) {
			return err
		}
		result = cmp.Or(result, err)
	}
	return result
}

func runSecretList(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	all, err := client.Secrets(ctx)
	if err != nil {
		return err
	}
	rows := [][]string{{"Name", "Version", "Changed", "Jobs", "Outdated"}}
	for _, x := range all {
		rows = append(rows, []string{x.Name, fmt.Sprint(x.Version), moment(x.UpdatedAt.Time), joined(x.Jobs),
			joined(x.Outdated)})
	}
	return s.print(all, func(w io.Writer) { table(w, rows) })
}

func runSecretGet(ctx context.Context, s *session, args []string) error {
	client, err := s.secretClient(ctx, args[0])
	if err != nil {
		return err
	}
	secret, err := client.Secret(ctx, args[0])
	if err != nil {
		return err
	}
	return s.printRaw(secret, string(secret.Value))
}

func runSecretDelete(ctx context.Context, s *session, args []string) error {
	client, err := s.secretClient(ctx, args[0])
	if err != nil {
		return err
	}
	return client.DeleteSecret(ctx, args[0])
}
