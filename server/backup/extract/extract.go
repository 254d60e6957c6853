// Package extract turns a backup or an export into files that plain libvirt boots. It needs no cluster.
package extract

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/internal/qemuimg"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// Names of the files. None has text from the backup.
const (
	DomainFile    = "domain.xml"
	ManifestFile  = "manifest.json"
	variablesFile = "uefi-variables.fd"
	tpmStateFile  = "tpm-state"
	tpmKeyFile    = "tpm-key"
)

// DiskFile is the name of the file of a disk.
func DiskFile(n int) string { return fmt.Sprintf("disk%d.qcow2", n) }

// Options say where Write puts a backup.
type Options struct {
	// Dir must be empty or missing, or have only what an earlier call has left.
	Dir string
	// TPM adds the state of the TPM and its key.
	TPM bool
	// Progress, if set, is called with the bytes of all disks that have been read, one call at a time.
	// converting is the name of the file that qemu-img is writing, or "".
	Progress func(done, total int64, converting string)
}

// Source has the data of a manifest's chunks.
type Source interface {
	// Chunk returns a chunk of a disk, whose sum it has verified. It is called concurrently.
	Chunk(ctx context.Context, disk int, c target.Chunk) ([]byte, error)
	// Confirm is called after the last chunk. Without its success no file is complete.
	Confirm(ctx context.Context) error
}

// folderSource is the Source of a backup.
type folderSource struct{ *target.Folder }

// Chunk implements Source.
func (f folderSource) Chunk(ctx context.Context, _ int, c target.Chunk) ([]byte, error) {
	return f.Get(ctx, c.Sum)
}

// Confirm implements Source.
func (folderSource) Confirm(context.Context) error { return nil }

// extraction is one call of WriteFrom.
type extraction struct {
	Options
	source   Source
	manifest *target.Manifest
	qemuImg  string
	total    int64

	mu   sync.Mutex // guards done and the calls of Progress
	done int64
}

// Write stores a backup as a qcow2 file for each disk, its manifest and a domain, all with mode
// 0600, and returns their paths. After an error the staging folder keeps the data that was read, and
// the next call reads only what differs. It needs qemu-img, and room for a second copy of the largest disk's data.
func Write(ctx context.Context, t *target.Target, m *target.Manifest, o Options) (paths []string, err error) {
	return WriteFrom(ctx, folderSource{t.FolderOf(m.Source())}, m, o)
}

// Check returns the error that Write has for a directory before it reads any data.
func Check(dir string) error {
	program, advice := qemuimg.Find()
	if _, err := exec.LookPath(program); err != nil {
		return fmt.Errorf("qemu-img is missing (install it: %s)", advice)
	}
	if dir == "" {
		return errors.New("the name of the directory is empty")
	}
	entries, err := os.ReadDir(dir)
	if len(entries) > 1 || (len(entries) == 1 && !Resumable(dir)) {
		return fmt.Errorf("%s is not empty (want an empty or a new directory)", dir)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// WriteFrom is Write for chunks from any source.
func WriteFrom(ctx context.Context, source Source, m *target.Manifest, o Options) (paths []string, err error) {
	if err := Check(o.Dir); err != nil {
		return nil, err
	}
	program, _ := qemuimg.Find()
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return nil, err
	}
	lock, err := lockStaging(o.Dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = lock.Close() }()
	x := &extraction{Options: o, source: source, manifest: m, qemuImg: program}
	_, x.total = m.Size()
	names, err := x.stage(ctx)
	for _, name := range names {
		if err == nil {
			paths = append(paths, filepath.Join(o.Dir, name))
			err = atomicfile.Replace(x.staged(name), filepath.Join(o.Dir, name))
		}
	}
	if err != nil {
		for _, path := range paths {
			_ = os.Remove(path)
		}
		return nil, err
	}
	_ = lock.Close() // Windows removes no open file
	return paths, os.RemoveAll(x.staged(""))
}

func (x *extraction) staged(name string) string { return filepath.Join(x.Dir, stagingFolder, name) }

// stage writes all files to the staging folder and returns their names.
func (x *extraction) stage(ctx context.Context) (names []string, err error) {
	m := x.manifest
	files := map[string][]byte{}
	if files[variablesFile], err = uefiVariables(m); err != nil {
		return nil, err
	}
	if x.TPM {
		files[tpmStateFile], files[tpmKeyFile] = m.TPMState, m.TPMKey
	}
	if files[ManifestFile], err = describe(m); err != nil {
		return nil, err
	}
	if m.Volume == nil {
		domain, err := newDomain(m, x.Dir).Marshal()
		if err != nil {
			return nil, err
		}
		files[DomainFile] = []byte(domain + "\n")
	}
	for n := range m.Disks {
		if err := x.fill(ctx, n); err != nil {
			return nil, fmt.Errorf("disk %d: %w", n, err)
		}
	}
	if err := x.source.Confirm(ctx); err != nil {
		return nil, err
	}
	for n := range m.Disks {
		if err := x.convert(ctx, n); err != nil {
			return nil, fmt.Errorf("%s: %w", DiskFile(n), err)
		}
		names = append(names, DiskFile(n))
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if len(files[name]) == 0 {
			continue
		}
		if err := os.WriteFile(x.staged(name), files[name], 0o600); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, ctx.Err()
}

// maxVariables is the size in bytes of the largest file of UEFI variables, that of aarch64.
const maxVariables = 64 << 20

// uefiVariables returns the file of the variables, which the libvirt driver may have compressed.
func uefiVariables(m *target.Manifest) ([]byte, error) {
	packed, err := gzip.NewReader(bytes.NewReader(m.UEFIVariables))
	if err != nil {
		return m.UEFIVariables, nil
	}
	variables, err := io.ReadAll(io.LimitReader(packed, maxVariables+1))
	if err != nil || len(variables) > maxVariables {
		return nil, fmt.Errorf("invalid UEFI variables (want a file of up to %d MiB)", maxVariables>>20)
	}
	return variables, nil
}

// describe returns the manifest with the file of each disk, and without chunks and firmware state.
func describe(m *target.Manifest) ([]byte, error) {
	type disk struct {
		File string `json:"file"`
		target.Disk
		Chunks []target.Chunk `json:"chunks,omitempty"` // hides those of Disk
	}
	described := struct {
		target.Manifest
		Disks []disk `json:"disks"`
	}{Manifest: *m}
	described.UEFIVariables = nil
	described.TPMState, described.TPMKey = nil, nil
	for n, d := range m.Disks {
		described.Disks = append(described.Disks, disk{File: DiskFile(n), Disk: d})
	}
	text, err := json.MarshalIndent(described, "", "  ")
	return append(text, '\n'), err
}

// convert replaces the raw file of a disk with a qcow2 file.
func (x *extraction) convert(ctx context.Context, n int) error {
	raw, name := x.staged(rawFile(n)), DiskFile(n)
	x.report(0, name)
	// With the format given, qemu-img interprets nothing that the guest has written.
	cmd := exec.CommandContext(ctx, x.qemuImg, "convert", "-f", "raw", "-O", "qcow2", raw, x.staged(name))
	output, err := cmd.CombinedOutput()
	if ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		return fmt.Errorf("qemu-img convert: %w: %s", err, bytes.TrimSpace(output))
	}
	return errors.Join(os.Chmod(x.staged(name), 0o600), os.Remove(raw))
}

func (x *extraction) report(read int64, converting string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.done += read
	if x.Progress != nil {
		x.Progress(x.done, x.total, converting)
	}
}
