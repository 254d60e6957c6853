package command

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "operator debug", usage: "[options] [FILE]", synopsis: "Save an archive for a bug report",
			agent: true, duringOutage: true, max: 1, run: runOperatorDebug,
			prose: "Saves one server's view of the cluster: its state, health and metrics, the members, Raft peers " +
				"and hosts, and running and failed operations. Parts that cannot be read are listed in " +
				"errors.txt. The archive has names, addresses and error messages, but no passwords, keys, tokens " +
				"or user data. FILE is kilonova-debug-TIME.tar.gz by default. For administrators.",
		}
	})
}

func runOperatorDebug(ctx context.Context, s *session, args []string) error {
	if len(args) > 0 {
		if err := debugFile.checkReplace(args[0]); err != nil {
			return err
		}
	}
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	if _, err := client.Self(ctx); api.IsStatus(err, http.StatusForbidden) {
		return err
	}
	began := time.Now()
	var files []api.DebugFile
	var missing []byte
	for _, f := range client.Debug(ctx) {
		if f.Err != nil {
			missing = fmt.Appendf(missing, "%s: %v\n", f.Name, f.Err)
			continue
		}
		files = append(files, f)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if missing != nil {
		files = append(files, api.DebugFile{Name: "errors.txt", Data: missing})
		s.notef("Some parts cannot be read:\n%s", indent(string(missing)))
	}
	dir := "kilonova-debug-" + began.UTC().Format("20060102T150405Z")
	data, err := debugArchive(dir, began, files)
	if err != nil {
		return err
	}
	path := dir + ".tar.gz"
	if len(args) > 0 {
		path = args[0]
	}
	if err := secretfile.Write(path, data); err != nil {
		return err
	}
	_, err = fmt.Fprintln(s.Out, path)
	return err
}

// debugArchive returns a compressed tar archive with the files in dir.
func debugArchive(dir string, at time.Time, files []api.DebugFile) ([]byte, error) {
	var out bytes.Buffer
	compressed := gzip.NewWriter(&out)
	archive := tar.NewWriter(compressed)
	for _, f := range files {
		header := &tar.Header{Name: dir + "/" + f.Name, Mode: 0o600, Size: int64(len(f.Data)),
			ModTime: at.Truncate(time.Second)}
		if err := archive.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := archive.Write(f.Data); err != nil {
			return nil, err
		}
	}
	err := errors.Join(archive.Close(), compressed.Close())
	return out.Bytes(), err
}
