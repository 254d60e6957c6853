package command

import (
	"context"
	"io"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/keypairs"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "keypair list", usage: "[options]", synopsis: "List your public ssh keys", agent: true, output: true,
			prose: "Lists the key pairs of the user.", run: computeCommand(runKeypairList),
		}
	})
}

func runKeypairList(ctx context.Context, s *session, compute *gophercloud.ServiceClient, _ []string) error {
	pages, err := keypairs.List(compute, nil).AllPages(ctx)
	if err != nil {
		return friendly(err)
	}
	all, err := keypairs.ExtractKeyPairs(pages)
	if err != nil {
		return err
	}
	views, rows := []keypairView{}, [][]string{{"Name", "Fingerprint"}}
	for _, k := range all {
		views = append(views, keypairView{k.Name, k.Fingerprint, k.PublicKey})
		rows = append(rows, []string{k.Name, k.Fingerprint})
	}
	return s.print(views, func(w io.Writer) { table(w, rows) })
}
