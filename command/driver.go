package command

import (
	"context"

	"github.com/kilonova-cloud/kilonova/drivers"
)

func init() {
	register(func() *definition {
		return &definition{
			group: groupOperate,
			name:  "driver", usage: "NAME", synopsis: "Check drivers", rawArgs: true,
			prose: parents["driver"].prose,
			run: func(_ context.Context, _ *session, args []string) error {
				if len(args) != 1 {
					return usagef("This command takes one argument, not %d: kilonova driver NAME", len(args))
				}
				return drivers.Main(args[0])
			},
		}
	})
}
