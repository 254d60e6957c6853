package command

import (
	"context"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "operator root-key rotate", usage: "[options]", synopsis: "Replace the root key on all servers",
			agent: true, output: true,
			prose: "Replaces the root key while the cluster runs. An unreachable server gets the new key when it " +
				"returns. Earlier backups stay valid. For administrators.",
			run: func(ctx context.Context, s *session, _ []string) error {
				return printRootKeys(ctx, s, (*api.Client).RotateRootKey)
			},
		}
	})
}
