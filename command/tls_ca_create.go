package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/command/ca"
)

func init() {
	registerParent(groupAgent, "tls", "Create certificates for agents",
		"A small certificate authority for TLS between the agents of a cluster.")
	registerParent(groupNone, "tls ca", "Create a certificate authority",
		"Creates the authority that signs the certificates of agents.")
	register(func() *definition {
		c := &tlsCACreate{}
		return &definition{
			name: "tls ca create", usage: "[options]", synopsis: "Create a certificate authority", flags: c.flags,
			run: c.run,
			prose: "Writes the certificate and the key of a new CA. kilonova-ca.pem is for ca_file of every " +
				"agent. kilonova-ca-key.pem signs certificates; keep it away from the agents. The command " +
				"does not overwrite files.",
		}
	})
}

const (
	caFile    = "kilonova-ca.pem"
	caKeyFile = "kilonova-ca-key.pem"
	day       = 24 * time.Hour
)

type tlsCACreate struct {
	dir, name string
	days      int
}

func (c *tlsCACreate) flags(set *flag.FlagSet) {
	set.StringVar(&c.dir, "dir", ".", "`DIRECTORY` to write to")
	set.StringVar(&c.name, "common-name", "Kilonova CA", "`NAME` in the certificate")
	set.IntVar(&c.days, "days", 1825, "Lifetime in `DAYS`")
}

func (c *tlsCACreate) run(_ context.Context, s *session, _ []string) error {
	if c.days < 1 {
		return usagef("invalid -days %d (want 1 or more)", c.days)
	}
	_, pair, err := ca.New(c.name, time.Duration(c.days)*day)
	if err != nil {
		return err
	}
	return writePair(s.Out, filepath.Join(c.dir, caFile), filepath.Join(c.dir, caKeyFile), pair)
}

// writePair writes both files or none, and prints their names.
func writePair(out io.Writer, certificate, key string, pair ca.Pair) error {
	for _, path := range []string{certificate, key} {
		if _, err := os.Lstat(path); err == nil {
			return fmt.Errorf("%s exists (want another -dir, or remove the file)", path)
		}
	}
	if err := writeNew(key, pair.Key, 0o600); err != nil {
		return err
	}
	if err := writeNew(certificate, pair.Certificate, 0o644); err != nil {
		return errors.Join(err, os.Remove(key))
	}
	_, err := fmt.Fprintf(out, "%s\n%s\n", certificate, key)
	return err
}

func writeNew(path string, text []byte, mode os.FileMode) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	return errors.Join(err, file.Sync(), file.Close())
}
