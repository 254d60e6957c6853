package imagecache

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"sync"
	"time"
)

// RBD says where in Ceph the host may read images of an external Glance.
type RBD struct {
	Pools                     []string
	ConfigFile, User, Keyring string
}

// rbdLocation matches rbd://FSID/POOL/IMAGE/SNAPSHOT. The hash of the data makes a check of FSID needless.
var rbdLocation = regexp.MustCompile(`^rbd://[\w-]+/([\w.-]+)/([\w.-]+)/([\w.-]+)$`)

// open returns a stream of an image: from Ceph if that has not been tried, or else from Config.Fetch.
func (d *download) open(ctx context.Context) (*Stream, error) {
	c := d.cache
	for _, location := range d.img.RBDLocations {
		parts := rbdLocation.FindStringSubmatch(location)
		if parts == nil || !slices.Contains(c.cfg.RBD.Pools, parts[1]) || d.have > 0 || d.req.ServersOnly ||
			slices.Contains(d.tried, location) {
			continue
		}
		d.tried = append(d.tried, location)
		data, err := c.export(ctx, parts[1], parts[2], parts[3])
		if err == nil {
			c.log.Info("copying an image from Ceph", "image", d.img.ID, "location", location)
			return &Stream{ReadCloser: data, Size: -1}, nil
		}
		c.log.Warn("cannot read an image from Ceph", "image", d.img.ID, "location", location, "error", err)
	}
	return c.cfg.Fetch(ctx, *d.req)
}

// export starts rbd, and waits for its first byte.
func (c *Cache) export(ctx context.Context, pool, image, snapshot string) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	r := &c.cfg.RBD
	cmd := exec.CommandContext(ctx, "rbd", "export", "--no-progress", "--conf="+r.ConfigFile, "--id="+r.User,
		"--keyring="+r.Keyring, "--pool="+pool, "--image="+image, "--snap="+snapshot, "--path=-")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cancel()
		return nil, err
	}
	data := &export{bufio.NewReader(stdout), sync.OnceValue(func() error {
		cancel()
		return cmd.Wait()
	})}
	defer time.AfterFunc(c.cfg.Stall, cancel).Stop()
	if _, err := data.Peek(1); err != nil {
		err = data.Close()
		return nil, fmt.Errorf("rbd export: %v: %s", err, lastLine(stderr.String()))
	}
	return data, nil
}

type export struct {
	*bufio.Reader
	end func() error
}

func (e *export) Close() error { return e.end() }
