package vmsource

import (
	"cmp"
	"context"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
)

// temporaryName begins the names of what an import creates at its source, so that people recognize leftovers.
const temporaryName = "kilonova-import-"

// cleanupTime limits the deletion of one temporary, which also follows an interrupt.
const cleanupTime = 5 * time.Minute

var pauses = wait.Backoff{Min: 200 * time.Millisecond, Max: 5 * time.Second}

// resource is a snapshot, volume or image at the source.
type resource struct {
	api  API
	kind string // its key in bodies
	id   string
}

func (r resource) path() string { return r.kind + "s/" + r.id }

func (r resource) status(ctx context.Context) (string, error) {
	var shown struct {
		Status           string // of an image
		Snapshot, Volume struct{ Status string }
	}
	err := r.api.get(ctx, r.path(), &shown)
	return cmp.Or(shown.Status, shown.Snapshot.Status, shown.Volume.Status), err
}

func (r resource) await(ctx context.Context, want string) error {
	return wait.Poll(ctx, pauses, func() (bool, error) {
		status, err := r.status(ctx)
		if isGone(err) || strings.HasPrefix(status, "error") || status == "killed" {
			return false, fmt.Errorf("the source has failed to make the %s %s", r.kind, r.id)
		}
		return status == want, err
	})
}

// discard deletes a temporary, and waits until it is gone, because a snapshot outlives the volume that was made of it.
func (c *Cloud) discard(ctx context.Context, r resource) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()
	var refusal error
	err := wait.Poll(ctx, pauses, func() (bool, error) {
		status, err := r.status(ctx)
		if err == nil && status != "deleting" {
			refusal = r.api(ctx, http.MethodDelete, r.path(), nil, nil) // it is refused while the resource is busy
		}
		if isGone(err) {
			return true, nil
		}
		return false, err
	})
	if err != nil {
		c.Warn("Warning: delete the temporary %s %s at the source yourself: %v", r.kind, r.id, cmp.Or(refusal, err))
	}
}

// fetchRoot copies a local root disk through an image.
func (c *Cloud) fetchRoot(ctx context.Context, server string, use func(*Disk) error) error {
	c.Say("The source makes an image of the root disk")
	var created struct {
		ID string `json:"image_id"`
	}
	body := object{"createImage": object{"name": temporaryName + server}}
	if err := c.Compute(ctx, http.MethodPost, "servers/"+server+"/action", body, &created); err != nil {
		return err
	}
	image := resource{c.Image, "image", created.ID}
	defer c.discard(ctx, image)
	return c.download(ctx, image, use)
}

// fetchVolume copies a volume through a snapshot, a volume and an image. The attached one stays as it is.
func (c *Cloud) fetchVolume(ctx context.Context, v cloudVolume, use func(*Disk) error) error {
	c.Say("The source makes an image of volume %s", cmp.Or(v.Name, v.ID))
	name := temporaryName + v.ID
	var created struct {
		Snapshot, Volume struct{ ID string }
		Upload           struct {
			ID string `json:"image_id"`
		} `json:"os-volume_upload_image"`
	}
	body := object{"snapshot": object{"volume_id": v.ID, "force": true, "name": name}}
	if err := c.Volume(ctx, http.MethodPost, "snapshots", body, &created); err != nil {
		return err
	}
	snapshot := resource{c.Volume, "snapshot", created.Snapshot.ID}
	defer c.discard(ctx, snapshot)
	if err := snapshot.await(ctx, "available"); err != nil {
		return err
	}

	body = object{"volume": object{"snapshot_id": snapshot.id, "size": v.Size, "name": name}}
	if err := c.Volume(ctx, http.MethodPost, "volumes", body, &created); err != nil {
		return err
	}
	volume := resource{c.Volume, "volume", created.Volume.ID}
	defer c.discard(ctx, volume)
	if err := volume.await(ctx, "available"); err != nil {
		return err
	}

	body = object{"os-volume_upload_image": object{"image_name": name, "disk_format": "qcow2",
		"container_format": "bare"}}
	if err := c.Volume(ctx, http.MethodPost, volume.path()+"/action", body, &created); err != nil {
		return err
	}
	image := resource{c.Image, "image", created.Upload.ID}
	defer c.discard(ctx, image)
	return c.download(ctx, image, use)
}

// download calls use with a temporary file that has the data of an image.
func (c *Cloud) download(ctx context.Context, image resource, use func(*Disk) error) error {
	if err := image.await(ctx, "active"); err != nil {
		return err
	}
	var shown struct {
		Format    string `json:"disk_format"`
		Algorithm string `json:"os_hash_algo"`
		Hash      string `json:"os_hash_value"`
		Size      int64
	}
	if err := c.Image.get(ctx, image.path(), &shown); err != nil {
		return err
	}
	c.Say("Downloading image %s", image.id)
	data, err := c.Download(ctx, image.id)
	if err != nil {
		return err
	}
	defer data.Close()
	file, err := os.CreateTemp("", temporaryName)
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	sum := sha512.New()
	size, err := io.Copy(io.MultiWriter(file, sum), data)
	if err := errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("download image %s: %w", image.id, err)
	}
	if size != shown.Size || (shown.Algorithm == "sha512" && shown.Hash != hex.EncodeToString(sum.Sum(nil))) {
		return fmt.Errorf("the download of image %s does not have the image's size and hash", image.id)
	}
	return use(&Disk{path: file.Name(), format: shown.Format, archived: true})
}
