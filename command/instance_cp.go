package command

import (
	"context"
	"flag"
	"path/filepath"
	"slices"
	"strings"

	"github.com/posener/complete"
)

func init() {
	register(func() *definition {
		c := &instanceCopy{instanceSSH: instanceSSH{prefersTunnel: true}}
		return &definition{name: "instance cp", usage: "[options] SOURCE... TARGET", min: 2, max: -1, agent: true,
			synopsis: "Copy files to or from a guest", flags: c.flags, run: c.run, complete: complete.PredictFiles("*"),
			prose: "Runs scp, and connects as `kilonova instance ssh` does. Either the sources or the target are " +
				"INSTANCE:PATH.\n\n    kilonova instance cp -r site web:/srv\n    kilonova instance cp web:app.log .",
		}
	})
}

type instanceCopy struct {
	instanceSSH
	recursive, legacy bool
}

func (c *instanceCopy) flags(set *flag.FlagSet) {
	c.instanceSSH.flags(set)
	set.BoolVar(&c.recursive, "r", false, "Copy directories")
	set.BoolVar(&c.legacy, "no-sftp", false, "Use the old protocol of scp, for a guest without SFTP")
}

// instanceOfPath returns the name before the colon of a remote path, or "".
func instanceOfPath(path string) string {
	name, _, found := strings.Cut(path, ":")
	return pick(found && !strings.ContainsAny(name, `/\`) && filepath.VolumeName(path) == "", name, "")
}

func (c *instanceCopy) run(ctx context.Context, s *session, paths []string) error {
	from, to := instanceOfPath(paths[0]), instanceOfPath(paths[len(paths)-1])
	differs := func(path string) bool { return instanceOfPath(path) != from }
	if (from == "") == (to == "") || slices.ContainsFunc(paths[:len(paths)-1], differs) {
		return usagef("either all sources or the target must be INSTANCE:PATH, of one instance")
	}
	q, err := s.connect(ctx)
	if err != nil {
		return err
	}
	options, address, err := c.prepare(ctx, s, q, from+to, nil)
	if err != nil {
		return err
	}
	args := slices.Concat(options, pick(c.recursive, []string{"-r"}, nil), pick(c.legacy, []string{"-O"}, nil),
		[]string{"--"})
	for _, path := range paths {
		name := instanceOfPath(path)
		args = append(args, pick(name == "", path, "["+address.String()+"]"+path[len(name):]))
	}
	return runSSH(ctx, s, q, "scp", args)
}
