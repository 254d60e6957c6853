package command

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/keypairs"
)

func init() {
	registerParent(groupUse, "keypair", "Manage your ssh keys",
		"Manages the public ssh keys that new instances can get.")
	register(func() *definition {
		return &definition{
			name: "keypair create", usage: "[options] NAME FILE", synopsis: "Store a public ssh key", agent: true,
			output: true, min: 2, max: 2, run: computeCommand(runKeypairCreate),
			prose: "Stores the public key in FILE for `kilonova instance run -key NAME`. The FILE - is stdin.\n\n" +
				"    kilonova keypair create mine ~/.ssh/id_ed25519.pub",
		}
	})
}

// keypairView is a key pair as the command line prints it.
type keypairView struct {
	Name        string `json:"name"`
	Fingerprint string `json:"fingerprint"`
	PublicKey   string `json:"public_key"`
}

// maxPublicKey is far more than the longest key or certificate.
const maxPublicKey = 64 << 10

func runKeypairCreate(ctx context.Context, s *session, compute *gophercloud.ServiceClient, args []string) error {
	in := s.In
	if args[1] != "-" {
		file, err := os.Open(args[1])
		if err != nil {
			return fmt.Errorf("%w (want a public key; `ssh-keygen -t ed25519` makes one)", err)
		}
		defer file.Close()
		in = file
	}
	key, err := io.ReadAll(io.LimitReader(in, maxPublicKey+1))
	key = bytes.TrimSpace(bytes.TrimPrefix(key, []byte("\ufeff")))
	switch {
	case err != nil:
		return err
	case bytes.Contains(key, []byte("PRIVATE KEY")) || bytes.HasPrefix(key, []byte("PuTTY-User-Key-File")):
		return fmt.Errorf("%s is a private key, and was not sent (want the public one, usually with .pub)", args[1])
	case len(key) == 0 || len(key) >= maxPublicKey: // without a key, the API would make one
		return fmt.Errorf("%s is empty or too large (want a public key of less than 64 KiB)", args[1])
	}
	made, err := keypairs.Create(ctx, compute, keypairs.CreateOpts{Name: args[0], PublicKey: string(key)}).Extract()
	if err != nil {
		return friendly(err)
	}
	return s.print(keypairView{made.Name, made.Fingerprint, made.PublicKey}, func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "%s  %s\n", made.Name, made.Fingerprint)
	})
}

// computeCommand returns the run function of a command that uses only the compute API.
func computeCommand(run func(context.Context, *session, *gophercloud.ServiceClient, []string) error) func(
	context.Context, *session, []string) error {
	return func(ctx context.Context, s *session, args []string) error {
		c, err := s.connect(ctx)
		if err != nil {
			return err
		}
		compute, err := c.compute()
		if err != nil {
			return err
		}
		return run(ctx, s, compute, args)
	}
}
