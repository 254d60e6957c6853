package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// directory is a store in the file system. A context does not interrupt its system calls; see timedDirectory.
type directory string

// temporaryName matches what an interrupted atomicfile.Write leaves.
var temporaryName = lazyregexp.New(`^\.[A-Za-z0-9_-]+\.[0-9]+$`)

func (d directory) path(name string) string {
	return filepath.Join(string(d), filepath.FromSlash(name))
}

// explain replaces fs.ErrNotExist if the directory itself is missing.
func (d directory) explain(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(string(d)); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("the directory %s does not exist (create or mount it)", string(d))
		}
	}
	return err
}

// orEmpty is explain for a file or folder that may be missing.
func (d directory) orEmpty(err error) error {
	if err = d.explain(err); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (d directory) read(ctx context.Context, name string, buffer []byte, limit int64) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, d.explain(err)
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return readSized(f, info.Size(), buffer, limit)
}

func (d directory) readAt(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, d.explain(err)
	}
	defer func() { _ = f.Close() }()
	return readSized(io.NewSectionReader(f, offset, length), length, nil, length)
}

func (d directory) size(ctx context.Context, name string) (int64, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	info, err := os.Stat(d.path(name))
	if err != nil {
		return 0, d.explain(err)
	}
	return info.Size(), nil
}

func (d directory) write(ctx context.Context, name string, data []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	// Only chunks stop at the reserve: the removal of backups from a full target writes small files.
	if strings.Contains(name, "/chunks/") {
		if err := diskspace.Check(string(d), int64(len(data))); err != nil {
			return err
		}
	}
	err := atomicfile.Write(d.path(name), data, 0o600)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// Without this check, backups would fill the mount point of a file system that is gone.
	if _, err := os.Stat(d.path(keyName)); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("its file %s is gone (check that the directory is mounted)", keyName)
	}
	if err := d.makeFolder(path.Dir(name)); err != nil {
		return err
	}
	return atomicfile.Write(d.path(name), data, 0o600)
}

// makeFolder durably creates a folder and its parents, but never the directory itself.
func (d directory) makeFolder(folder string) error {
	if folder == "." {
		return nil
	}
	if err := d.makeFolder(path.Dir(folder)); err != nil {
		return err
	}
	err := os.Mkdir(d.path(folder), 0o700)
	if errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	return atomicfile.Sync(d.path(path.Dir(folder)))
}

func (d directory) create(ctx context.Context, name string, data []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	f, err := os.CreateTemp(string(d), "."+name+".*")
	if err != nil {
		return d.explain(err)
	}
	defer os.Remove(f.Name())
	if err := fill(f, data); err != nil {
		return err
	}
	err = os.Link(f.Name(), d.path(name))
	if err != nil && !errors.Is(err, fs.ErrExist) {
		err = createInPlace(d.path(name), data)
	}
	if err != nil {
		return err
	}
	return atomicfile.Sync(string(d))
}

// createInPlace is for file systems without hard links, such as exFAT. It is exclusive, too, but a
// reader may see a part of the data, and then has to try again.
func createInPlace(file string, data []byte) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = fill(f, data); err != nil {
		_ = os.Remove(file)
	}
	return err
}

func fill(f *os.File, data []byte) error {
	_, err := f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}

func (d directory) remove(ctx context.Context, name string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return d.orEmpty(os.Remove(d.path(name)))
}

func (d directory) children(ctx context.Context, folder string) (names []string, err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(d.path(folder))
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names, d.orEmpty(err)
}

// walk visits a folder and all below it, parents first. It skips what vanishes meanwhile.
func (d directory) walk(ctx context.Context, folder string, visit func(name string, entry fs.DirEntry) error) error {
	return fs.WalkDir(os.DirFS(string(d)), folder, func(name string, entry fs.DirEntry, err error) error {
		if err == nil {
			err = ctx.Err()
		}
		if err == nil {
			err = visit(name, entry)
		}
		return d.orEmpty(err)
	})
}

func (d directory) sizes(ctx context.Context, folder string) (map[string]int64, error) {
	sizes := map[string]int64{}
	err := d.walk(ctx, folder, func(name string, entry fs.DirEntry) error {
		if entry.IsDir() {
			return nil
		}
		info, err := entry.Info()
		if err == nil {
			sizes[name] = info.Size()
		}
		return err
	})
	return sizes, err
}

func (d directory) sync(ctx context.Context, folder string) error {
	for parent := folder; parent != "."; {
		parent = path.Dir(parent)
		if err := d.orEmpty(atomicfile.Sync(d.path(parent))); err != nil {
			return err
		}
	}
	return d.walk(ctx, folder, func(name string, entry fs.DirEntry) error {
		if !entry.IsDir() {
			return nil
		}
		return atomicfile.Sync(d.path(name))
	})
}

func (d directory) tidy(ctx context.Context, folder string) error {
	var folders []string
	err := d.walk(ctx, folder, func(name string, entry fs.DirEntry) error {
		if entry.IsDir() {
			folders = append(folders, name)
		} else if temporaryName.MatchString(entry.Name()) {
			return os.Remove(d.path(name))
		}
		return nil
	})
	for _, name := range slices.Backward(folders) {
		if info, err := os.Lstat(d.path(name)); err == nil && info.IsDir() { // not a link to a folder
			_ = os.Remove(d.path(name)) // fails unless it is empty
		}
	}
	return err
}

func (directory) close() {}
