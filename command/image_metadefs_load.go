package command

import (
	"context"
	"errors"
	"flag"
	"io"

	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/command/metadefload"
)

func init() {
	registerParent(groupNone, "image metadefs", "Load metadata definitions",
		"Fills the catalog of metadata definitions.")
	register(func() *definition {
		var overwrite bool
		return &definition{
			name: "image metadefs load", usage: "[options] DIR|FILE...", synopsis: "Load definitions from files",
			agent: true, output: true, min: 1, max: -1,
			prose: "Creates a namespace for each of Glance's JSON files, and for each *.json in a directory. " +
				"Namespaces that exist are kept. For administrators.",
			flags: func(set *flag.FlagSet) {
				set.BoolVar(&overwrite, "overwrite", false, "Replace namespaces that exist, even protected ones")
			},
			run: func(ctx context.Context, s *session, args []string) error {
				return loadMetadefs(ctx, s, args, overwrite)
			},
		}
	})
}

func loadMetadefs(ctx context.Context, s *session, paths []string, overwrite bool) error {
	files, err := metadefload.Read(paths)
	if err != nil {
		return err
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	glance, err := connection.image()
	if err != nil {
		return err
	}
	results, err := metadefload.Loader{Glance: glance, Overwrite: overwrite, Explain: cloud.Explain}.Load(ctx, files)
	return errors.Join(err, s.print(results, func(w io.Writer) { table(w, metadefload.Rows(results)) }))
}
