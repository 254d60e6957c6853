package command

import (
	"bytes"
	"context"
	"fmt"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var keypairResource = newResource(resource{word: "keypair", noun: "key pair", api: (*connection).computeAPI,
	path: "os-keypairs", one: "keypair", many: "keypairs", idKey: "name", byName: unfiltered})

type keypairView struct {
	Name        string `json:"name" column:"Name"`
	Fingerprint string `json:"fingerprint" column:"Fingerprint"`
	PublicKey   string `json:"public_key"`
}

func init() {
	registerParent(groupUse, "keypair", "Manage your ssh keys",
		"Manages the public ssh keys that new instances can get.")
	register(func() *definition {
		return listCommand[keypairView](keypairResource, "Lists the key pairs of the user.")
	})
	register(func() *definition {
		d := deleteCommand(keypairResource, "Deletes key pairs. Instances that have the key keep it.", nil)
		d.usage = "[options] NAME..."
		return d
	})
	register(func() *definition {
		return keypairResource.command(definition{
			name: "create", usage: "[options] NAME FILE", synopsis: "Store a public ssh key", output: true,
			min: 2, max: 2,
			prose: "Stores the public key in FILE for `kilonova instance run -key NAME`. The FILE - is stdin.\n\n" +
				"    kilonova keypair create mine ~/.ssh/id_ed25519.pub",
		}, runKeypairCreate)
	})
}

// maxPublicKey is far more than the longest key or certificate.
const maxPublicKey = 64 << 10

func runKeypairCreate(ctx context.Context, q *request) error {
	file := q.args[1]
	key, err := q.readInput(file, maxPublicKey)
	if err != nil {
		return fmt.Errorf("%w (want a public key; `ssh-keygen -t ed25519` makes one)", err)
	}
	tooLarge := len(key) >= maxPublicKey
	key, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), key) // PowerShell writes UTF-16
	switch key = bytes.TrimSpace(key); {
	case err != nil:
		return err
	case bytes.Contains(key, []byte("PRIVATE KEY")) || bytes.HasPrefix(key, []byte("PuTTY-User-Key-File")):
		return fmt.Errorf("%s is a private key, and was not sent (want the public one, usually with .pub)", file)
	case len(key) == 0 || tooLarge: // without a key, the API would make one
		return fmt.Errorf("%s is empty or too large (want a public key of less than 64 KiB)", file)
	}
	made, err := keypairResource.create(ctx, q.in, object{"name": q.args[0], "public_key": string(key)})
	if err != nil {
		return err
	}
	view, err := viewOf[keypairView](made)
	if err != nil {
		return err
	}
	return q.print(view, func(w io.Writer) { _, _ = fmt.Fprintf(w, "%s  %s\n", view.Name, view.Fingerprint) })
}
