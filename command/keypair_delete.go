package command

import (
	"context"
	"net/url"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/keypairs"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "keypair delete", usage: "[options] NAME", synopsis: "Delete a public ssh key", agent: true, min: 1,
			max: 1, prose: "Deletes a key pair. Instances that have the key keep it.",
			run: computeCommand(func(ctx context.Context, s *session, compute *gophercloud.ServiceClient,
				args []string) error {
				if err := keypairs.Delete(ctx, compute, url.PathEscape(args[0]), nil).ExtractErr(); err != nil {
					return friendly(err)
				}
				s.notef("Deleted: key pair %s.", args[0])
				return nil
			}),
		}
	})
}
