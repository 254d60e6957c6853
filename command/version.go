package command

import (
	"context"
	"fmt"
	"io"

	"github.com/kilonova-cloud/kilonova/version"
)

func init() {
	register(func() *definition {
		return &definition{
			group: groupOperate,
			name:  "version", usage: "[options]", synopsis: "Print this program's version", output: true,
			prose: "Prints the version of this program, with its commit, Go version and platform.",
			run: func(_ context.Context, s *session, _ []string) error {
				info := version.Get()
				return s.print(info, func(w io.Writer) { _, _ = fmt.Fprintln(w, info) })
			},
		}
	})
}
