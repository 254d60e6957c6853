package hostcheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"al.essio.dev/pkg/shellescape"

	"github.com/kilonova-cloud/kilonova/internal/sharedfs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// checkDataDir writes a file into the data directory, or into the parent in which it will be made.
func checkDataDir(dir string) driver.HostCheck {
	for _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir); _, err = os.Stat(dir) {
		dir = filepath.Dir(dir)
	}
	space, _ := diskspace.Measure(dir)
	return describeDisk(dir, space, tryWrite(dir))
}

// checkSharedDir returns a failed check if the mount of a store on NFS is unsafe.
func checkSharedDir(ctx context.Context, dir string) []driver.HostCheck {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	answer := make(chan error, 1)
	go func() { answer <- sharedfs.Check(dir) }() // it hangs with the file server
	select {
	case err := <-answer:
		if errors.Is(err, sharedfs.ErrUnsafe) {
			return []driver.HostCheck{{Name: "nfs", Text: err.Error(), Cure: sharedfs.Cure(err),
				Blocks: driver.AbilityVolumes}}
		}
	case <-ctx.Done():
	}
	return nil
}

func tryWrite(dir string) error {
	f, err := os.CreateTemp(dir, ".check-")
	if err != nil {
		return err
	}
	defer func() { _, _ = f.Close(), os.Remove(f.Name()) }()
	if _, err := f.WriteString("check\n"); err != nil {
		return err
	}
	return f.Sync()
}

// describeDisk returns the check of a directory. space is zero if it is not known.
func describeDisk(dir string, space diskspace.Space, write error) driver.HostCheck {
	c := driver.HostCheck{Name: "data", Blocks: driver.AbilityInstances}
	mount := `"$(findmnt -n -o TARGET -T ` + shellescape.Quote(dir) + `)"`
	tooFull := func(bytes int64) string {
		text := fmt.Sprintf("%s has less than %d MiB free: enlarge its file system or delete files", dir, bytes>>20)
		if runtime.GOOS != "windows" {
			text += " (`du -xh -d 3 " + mount + " | sort -h | tail` shows the largest)"
		}
		return text
	}
	var path *fs.PathError
	if errors.As(write, &path) {
		write = path.Err // the name of the file is random
	}
	switch {
	case errors.Is(write, syscall.EROFS):
		c.Text, c.Cure = dir+" is on a read-only file system", "mount -o remount,rw "+mount
	case space.Check(0, 0) != nil:
		c.Text = tooFull(space.Reserve())
	case write != nil:
		c.Text = fmt.Sprintf("cannot write to %s: %v", dir, write)
	case space.NearlyFull():
		c.Text, c.Blocks = tooFull(space.Warning()), ""
	default:
		c.Text, c.Passed, c.Blocks = dir+" is writable", true, ""
		if space.Total > 0 {
			c.Text += fmt.Sprintf(" and has %d GiB free", space.Free>>30)
		}
	}
	return c
}
