package imagecache

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// HashOf returns the SHA-512 in the name of a cached file, or "" for other files.
func HashOf(path string) string {
	sha, _, _ := strings.Cut(filepath.Base(path), ".")
	if !validHash(sha) {
		return ""
	}
	return sha
}

// Restore fetches the cached file at path again if it is missing, because a guest's disk is an
// overlay on it. img describes its image. It is nil if the image was deleted, in which case the
// servers may still have the data. A converted file can only be restored with img, because its
// original format must not be guessed from user-controlled data.
func (c *Cache) Restore(ctx context.Context, path string, img *Image) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	sha := HashOf(path)
	if sha == "" || filepath.Dir(path) != c.cfg.Dir {
		return structs.Errorf(structs.KindInternal, "the base image %s is missing and does not belong to the image "+
			"cache %s: restore the file", path, c.cfg.Dir)
	}
	known := img != nil && img.SHA512 == sha
	if !known {
		img = &Image{ID: "with the SHA-512 " + sha, SHA512: sha}
	}
	err := c.restore(ctx, path, *img, known)
	if err == nil || ctx.Err() != nil {
		return err
	}
	return structs.Errorf(structs.KindOf(err), "the base image %s is missing and cannot be fetched again: %w. Restore "+
		"the file or rebuild the instance", path, err)
}

func (c *Cache) restore(ctx context.Context, path string, img Image, known bool) error {
	format := strings.TrimPrefix(filepath.Ext(path), ".")
	if path == c.originPath(img.SHA512) {
		format, img.DiskFormat = "raw", "raw" // the original data without conversion
		if !known {
			var err error
			if img.Size, err = c.sizeAtSource(ctx, img.SHA512); err != nil {
				return err
			}
		}
	} else if !known {
		return structs.Errorf(structs.KindNotFound, "the file was converted from the image %s, which was deleted",
			img.ID)
	}
	entry, err := c.Get(ctx, img, []string{format})
	if err != nil {
		return err
	}
	entry.Release()
	c.log.Info("restored a missing base image", "file", path)
	return nil
}

// sizeAtSource returns the size of an image from a server. Other hosts are not used, because their
// data is checked against a known size.
func (c *Cache) sizeAtSource(ctx context.Context, sha string) (int64, error) {
	backoff := c.whileBusy()
	for {
		stream, err := c.cfg.Fetch(ctx, FetchRequest{SHA512: sha, ServersOnly: true})
		if errors.Is(err, ErrBusy) && backoff.Sleep(ctx) {
			continue
		}
		if err != nil {
			return 0, err
		}
		if err := stream.Close(); err != nil {
			c.log.Debug("cannot close a stream", "error", err)
		}
		if stream.Size < 0 {
			return 0, structs.Errorf(structs.KindUnavailable,
				"the source does not report the size of the image with the SHA-512 %s",
				sha)
		}
		return stream.Size, nil
	}
}
