package shared

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// quitTimeout is how long a daemon may take to close its disk before it is killed.
const quitTimeout = 3 * time.Second

// daemon returns the daemon with a name: the id of a volume, or the name of a view.
func (s *Store) daemon(name string) qsd.Daemon { return qsd.Daemon(filepath.Join(s.cfg.RunDir, name)) }

func (s *Store) socket(name string) string { return qsd.SocketPath(s.cfg.RunDir, name) }

// export describes a daemon that exports one disk.
type export struct {
	daemon   qsd.Daemon
	volume   structs.VolumeID
	disk     qemuimg.Disk
	writable bool
	filling  bool // see volumes.Layout
	socket   string
	owner    int // of the socket
}

// start runs the daemon of an export, which inherits files.
func (s *Store) start(ctx context.Context, e export, files ...*os.File) error {
	if err := cmp.Or(ctx.Err(), s.cfg.Step()); err != nil {
		return err
	}
	listener, err := qsd.Listen(e.socket, e.owner)
	if err != nil {
		return err
	}
	root := qemuimg.Node{"node-name": RootNode, "read-only": !e.writable, "discard": "unmap",
		"cache": qemuimg.Node{"direct": true}}
	if e.filling {
		root["detect-zeroes"] = "unmap"
	}
	maps.Copy(root, e.disk.Node)
	server := qemuimg.Node{"addr": qemuimg.Node{"type": "fd", "str": qsd.ListenerFD}}
	options := exportOptions("export", e.volume, e.writable)
	err = e.daemon.Start(ctx, qsd.Inherited{Env: e.disk.Env, Files: files}, listener,
		"--blockdev", root.String(), "--nbd-server", server.String(), "--export", options.String())
	if qemuimg.IsLocked(err) {
		return structs.Errorf(structs.KindConflict, "volume %s is being copied: %w", e.volume, err)
	}
	return err
}

func exportOptions(id string, name structs.VolumeID, writable bool) qemuimg.Node {
	return qemuimg.Node{"type": "nbd", "id": id, "name": name, "node-name": RootNode, "writable": writable,
		"writethrough": true}
}

// stop ends a daemon, and reports whether it has closed its disk. Otherwise some of its writes may
// still be on their way to the storage.
func (s *Store) stop(ctx context.Context, d qsd.Daemon) (closed bool, err error) {
	if !d.Running() {
		return false, nil
	}
	if err := s.cfg.Step(); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, quitTimeout)
	defer cancel()
	return d.Quit(ctx) == nil, d.Kill()
}

// removeDaemon removes the socket and the directory of a daemon that has ended.
func (s *Store) removeDaemon(name string) error {
	return errors.Join(os.RemoveAll(s.socket(name)), os.RemoveAll(string(s.daemon(name))))
}

// noteFile is in the directory of a daemon, and tells later stores what the daemon is for.
const noteFile = "note.json"

func (s *Store) writeNote(name string, note any) error {
	if err := s.cfg.Step(); err != nil {
		return err
	}
	return secretfile.Install(filepath.Join(string(s.daemon(name)), noteFile), []byte(encode(note)))
}

// readNote returns nil if the daemon with a name has no note.
func readNote[T any](s *Store, name string) (*T, error) {
	text, err := os.ReadFile(filepath.Join(string(s.daemon(name)), noteFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	note := new(T)
	if err == nil {
		err = json.Unmarshal(text, note)
	}
	if err != nil {
		return nil, err
	}
	return note, nil
}
