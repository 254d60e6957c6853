package command

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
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
	key, err := q.readPublic(q.args[1], maxPublicKey)
	if err != nil {
		return fmt.Errorf("%w (want a public key, usually with .pub; `ssh-keygen -t ed25519` makes one)", err)
	}
	if strings.ContainsAny(q.args[0], "@.") { // other names also work with older clouds
		q.in.Microversion = "2.92"
	}
	made, err := keypairResource.create(ctx, q.in, object{"name": q.args[0],
		"public_key": string(bytes.TrimSpace(key))})
	if err != nil {
		return err
	}
	view, err := viewOf[keypairView](made)
	if err != nil {
		return err
	}
	return q.print(view, func(w io.Writer) { _, _ = fmt.Fprintf(w, "%s  %s\n", view.Name, view.Fingerprint) })
}
