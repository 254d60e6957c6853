package imagecache

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/inspect"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/plugins/confine"
)

// qemuNames maps disk formats of the Image API to those of QEMU. Formats without structure are
// "raw".
var qemuNames = map[string]string{"raw": "raw", "iso": "raw", "ami": "raw", "aki": "raw", "ari": "raw",
	"qcow2": "qcow2",
	"vmdk":  "vmdk", "vdi": "vdi", "vhd": "vpc", "vhdx": "vhdx", "ploop": "parallels"}

// writable has the formats that images can be converted to.
var writable = []string{"raw", "qcow2", "vmdk", "vdi", "vhd", "vhdx"}

// linkable has the formats besides qcow2 whose files can name a parent or extents. No server has inspected
// the images of an external Glance.
var linkable = []string{"vmdk", "vdi", "vhd", "vhdx"}

// choose returns the format in which an image is delivered, and whether it must be converted.
func choose(have string, want []string) (format string, convert bool, err error) {
	if slices.Contains(want, have) {
		return have, false, nil
	}
	if qemuNames[have] == "raw" && slices.Contains(want, "raw") {
		return "raw", false, nil
	}
	for _, w := range want {
		if qemuNames[have] != "" && slices.Contains(writable, w) {
			return w, true, nil
		}
	}
	return "", false, structs.Errorf(structs.KindNotSupported,
		"cannot convert an image of format %q to a format that the driver supports (%s)",
		have, strings.Join(want, ", "))
}

// convert creates path, the image in another format. It fetches the original if necessary.
func (c *Cache) convert(ctx context.Context, img Image, format, path string) error {
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	origin := c.originPath(img.SHA512)
	var source *Entry
	for source == nil {
		if err := c.flights.do(ctx, origin, func(ctx context.Context) error { return c.fetch(ctx, img) }); err != nil {
			return err
		}
		source = c.hold(origin, img, img.DiskFormat, false)
	}
	err := c.convertFile(ctx, img, origin, format, path)
	source.Release()
	if err == nil {
		c.dropOrigin(origin)
	}
	return err
}

// whole reports whether the original of an image is complete at path.
func (c *Cache) whole(path string, img Image) bool {
	st, err := os.Stat(path)
	return err == nil && st.Size() == img.Size
}

// dropOrigin removes the original of a converted image unless it has users.
func (c *Cache) dropOrigin(path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refs[path] > 0 {
		return
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		c.log.Warn("cannot remove the original of a converted image", "file", path, "error", err)
	}
}

// convertFile converts the original file. It writes to partial/ and renames the complete file to
// path.
func (c *Cache) convertFile(ctx context.Context, img Image, origin, format, path string) error {
	source, target := qemuNames[img.DiskFormat], qemuNames[format]
	if err := checkQCOW2(origin); err != nil {
		return structs.Errorf(structs.KindInvalid, "Image %s %s", img.ID, err.Error())
	}
	if source == "raw" {
		if err := checkFormat(origin, img); err != nil {
			return err
		}
	}
	info, err := c.info(ctx, origin, img.DiskFormat)
	if err != nil {
		return err
	}
	if err := info.CheckSelfContained(); err != nil {
		return structs.Errorf(structs.KindInvalid, "Image %s %s", img.ID, err.Error())
	}
	reservation, err := c.reserve(c.measure(ctx, origin, source, info.VirtualSize), "convert image "+img.ID+" to "+
		format)
	if err != nil {
		return err
	}
	defer reservation.end()
	tmp := filepath.Join(c.cfg.Dir, partialFolder, filepath.Base(path)+".tmp")
	defer func() { _ = os.Remove(tmp) }() // after a success there is nothing to remove
	began := time.Now()
	args := slices.Concat([]string{"convert", "-f", source, "-O", target}, qemuimg.Options[format])
	limit := c.cfg.ConvertTimeout + operation.CopyTime(info.VirtualSize>>30)
	if _, err := c.qemuImg(ctx, limit, origin, tmp, args...); err != nil {
		return structs.Errorf(structs.KindOf(err), "cannot convert image %s from %s to %s: %w", img.ID,
			img.DiskFormat, format, err)
	}
	if err := c.finalize(tmp, path); err != nil {
		return err
	}
	c.log.Info("converted an image", "image", img.ID, "from", img.DiskFormat, "to", format, "took", time.Since(began))
	return nil
}

// checkFormat refuses data that names other files, and data of another format. After a conversion from raw,
// every image with these bytes would get the wrong result, also one that names their true format.
func checkFormat(path string, img Image) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = inspect.Check(f, img.Size, img.DiskFormat, "bare")
	return err
}

// finalize syncs a converted file, sets its mode and moves it to path.
func (c *Cache) finalize(tmp, path string) error {
	f, err := os.OpenFile(tmp, os.O_RDWR, 0)
	if err != nil {
		return c.diskError(err)
	}
	err = errors.Join(os.Chmod(tmp, 0o600), f.Sync())
	if err := errors.Join(err, f.Close()); err != nil {
		return c.diskError(err)
	}
	return c.publish(tmp, path)
}

// measure estimates the disk space that a conversion needs. It uses the size that "qemu-img
// measure" reports for qcow2, which is close to that of the other formats, because all of them are
// sparse. If this fails, it returns the size of the virtual disk.
func (c *Cache) measure(ctx context.Context, path, source string, virtual int64) int64 {
	if st, err := os.Stat(path); err == nil && source == "raw" { // a confined program sees no holes
		return onDisk(st)
	}
	out, err := c.qemuImg(ctx, c.cfg.ConvertTimeout, path, "", "measure", "--output=json", "-f", source, "-O", "qcow2")
	var m struct {
		Required int64 `json:"required"`
	}
	if err != nil || json.Unmarshal(out, &m) != nil || m.Required <= 0 {
		return virtual
	}
	return m.Required
}

// info runs "qemu-img info". The format is always passed, because a guess from the content could be
// manipulated by the image's owner.
func (c *Cache) info(ctx context.Context, path, format string) (*confine.Info, error) {
	out, err := c.qemuImg(ctx, c.cfg.ConvertTimeout, path, "", "info", "--output=json", "-f", qemuNames[format])
	if err != nil {
		return nil, err
	}
	info := &confine.Info{}
	if err := json.Unmarshal(out, info); err != nil {
		return nil, structs.Errorf(structs.KindInternal, "cannot parse the output of qemu-img info: %w", err)
	}
	return info, nil
}

// qemuImg runs a confined qemu-img within a time limit and returns its output. Kinds of errors:
// KindInvalid if qemu-img refuses the image, KindNoCapacity if the disk is full, KindTimeout after the
// time limit, KindNotSupported if qemu-img is not installed.
func (c *Cache) qemuImg(ctx context.Context, limit time.Duration, from, to string, args ...string) ([]byte, error) {
	tool, advice := qemuimg.Find()
	tool = cmp.Or(c.cfg.QemuImg, tool)
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cmd := confine.Command(tool, args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.RunOn(limited, from, to)
	switch {
	case err == nil:
		return stdout.Bytes(), nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case limited.Err() != nil:
		return nil, structs.Errorf(structs.KindTimeout, "qemu-img %s took longer than %s", args[0], limit)
	case errors.As(err, new(*exec.Error)):
		return nil, structs.Errorf(structs.KindNotSupported,
			"%s was not found: install it (%s) or use images of a format that the driver supports: %w", tool, advice,
			err)
	}
	said := lastLine(stderr.String())
	var exit *exec.ExitError
	switch {
	case strings.Contains(said, "No space left"):
		return nil, structs.Errorf(structs.KindNoCapacity, "the disk of the image cache %s is full: %s", c.cfg.Dir,
			said)
	case errors.As(err, &exit) && exit.Exited():
		return nil, structs.Errorf(structs.KindInvalid, "qemu-img %s: %s", args[0], said)
	}
	return nil, fmt.Errorf("qemu-img %s: %w: %s", args[0], err, said)
}

// lastLine returns the last line of a program's output, with at most 300 bytes.
func lastLine(s string) string {
	s = strings.TrimSpace(s)
	if _, last, ok := strings.CutLast(s, "\n"); ok {
		s = last
	}
	return s[:min(len(s), 300)]
}
