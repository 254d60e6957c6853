package hyperv

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/qemuimg"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, os.ErrNotExist)
}

// digest returns a short name for text that is safe in a path.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

// draftOf returns the path of a file until it is complete. Hyper-V needs the extension, and the agent
// removes old snapshots by the beginning of their names.
func draftOf(path string) string {
	ext := filepath.Ext(path)
	return strings.TrimSuffix(path, ext) + ".draft" + ext
}

func writeFile(path string, content io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fileError(err)
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return fileError(err)
	}
	if _, err = io.Copy(file, content); err == nil {
		err = file.Sync()
	}
	return fileError(errors.Join(err, file.Close()))
}

// produce has write make a file, unless it exists. The file gets its name only when it is complete.
func (h *host) produce(ctx context.Context, path string, write func(draft string) error) error {
	if exists(path) {
		return nil
	}
	draft := draftOf(path)
	if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), h.remove(ctx, draft)); err != nil {
		return fileError(err)
	}
	err := write(draft)
	const fileExists = "0x80070050" // the job of a call whose answer was lost has made the file meanwhile
	if err != nil && strings.Contains(err.Error(), fileExists) && h.remove(ctx, draft) == nil {
		err = write(draft)
	}
	if err == nil {
		err = h.machine.ClearSparse(draft)
	}
	if err == nil {
		err = h.machine.Rename(draft, path)
	}
	if err != nil {
		_ = h.machine.Remove(draft) // a job may still hold it; the next attempt removes it
	}
	return fileError(err)
}

// copyFile produces a copy of a file.
func (h *host) copyFile(ctx context.Context, from, to string) error {
	return h.produce(ctx, to, func(draft string) error {
		file, err := os.Open(from)
		if err != nil {
			return err
		}
		defer file.Close()
		defer context.AfterFunc(ctx, func() { _ = file.Close() })()
		if err = writeFile(draft, file); ctx.Err() != nil {
			return ctx.Err()
		}
		return err
	})
}

// copyIn is copyFile for an image or a disk, which must fit beside the reserve.
func (h *host) copyIn(ctx context.Context, from, to string) error {
	if exists(to) {
		return nil
	}
	if err := diskspace.Check(filepath.Dir(to), lengthOf(from)); err != nil {
		return fileError(err)
	}
	return h.copyFile(ctx, from, to)
}

// lengthOf returns the bytes of a file, or 0 if it cannot be read.
func lengthOf(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// remove removes a file or folder, and waits up to a minute while it is in use. Hyper-V holds files while it
// merges checkpoints, and during the job of a call whose answer was lost.
func (h *host) remove(ctx context.Context, path string) error {
	deadline := time.Now().Add(time.Minute)
	return poll(ctx, func() (bool, error) {
		err := h.machine.Remove(path)
		if errors.Is(err, wmi.ErrInUse) && time.Now().Before(deadline) {
			return false, nil
		}
		return true, fileError(err)
	})
}

// removeUnusedFiles removes the disks and CDs that the driver has made and the record does not name.
// After a failure the next start tries again.
func (g *guest) removeUnusedFiles() {
	used := slices.Concat(g.record.Drives, g.record.layout())
	entries, _ := os.ReadDir(g.folder(g.id))
	for _, e := range entries {
		name := e.Name()
		if !ownFile.MatchString(name) || slices.ContainsFunc(used, func(d drive) bool { return d.File == name }) {
			continue
		}
		if err := g.machine.Remove(g.file(name)); err != nil {
			g.log.Warn("unused disk not removed", "instance_id", g.id, "error", err)
		}
	}
}

// qemuFormats has the formats that the driver converts, with their names in qemu-img.
var qemuFormats = map[string]string{"vhdx": "vhdx", "vhd": "vpc", "qcow2": "qcow2", "raw": "raw"}

// qemuImg returns the path of qemu-img, or an error that says how to get it.
func (h *host) qemuImg() (string, error) {
	program, advice := qemuimg.Find()
	path, err := exec.LookPath(cmp.Or(h.cfg.QemuImg, program))
	if err != nil {
		return "", unavailable("%s was not found; install it (%s)", cmp.Or(h.cfg.QemuImg, "qemu-img"), advice)
	}
	return path, nil
}

// convert writes the content of a disk that has no parent to a new file. It fails at the reserve.
func (h *host) convert(ctx context.Context, from, fromFormat, to, toFormat string) error {
	return diskspace.Guard(ctx, filepath.Dir(to), func(ctx context.Context) error {
		return h.runConvert(ctx, from, fromFormat, to, toFormat)
	})
}

func (h *host) runConvert(ctx context.Context, from, fromFormat, to, toFormat string) error {
	program, err := h.qemuImg()
	if err != nil {
		return err
	}
	args := []string{"convert", "-q", "-t", "writeback", "-f", qemuFormats[fromFormat], "-O", qemuFormats[toFormat]}
	args = slices.Concat(args, qemuimg.Options[toFormat], []string{"--", from, to})
	output, err := exec.CommandContext(ctx, program, args...).CombinedOutput()
	text := strings.Join(strings.Fields(string(output)), " ")
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil:
		return nil
	case strings.Contains(text, "No space left"):
		return driver.Errorf(driver.KindExhausted, "%s", text)
	}
	return driver.Errorf(driver.KindInternal, "convert %s to %s: %v: %s", from, toFormat, err, text)
}
