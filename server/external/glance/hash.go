package glance

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// hashIdle is how long Glance may send no data while an image is hashed.
const hashIdle = 5 * time.Minute

// awaitHash gives a SHA-512 to an image that has none in Glance, and writes it to the state.
// Instances and hosts name data by that hash, so it is needed before the image is used. All callers
// share one download, which outlasts them: after Config.Timeout they get KindConflict.
func (c *Images) awaitHash(ctx context.Context, v *record) (*images.Image, error) {
	done := c.hashing.DoChan(v.ID, func() (any, error) {
		ctx := context.WithoutCancel(ctx)
		c.log.Info("computing the SHA-512 of an image", "image", v.ID)
		i, err := c.hash(ctx, v)
		if err == nil {
			err = c.mirror(ctx, i)
		}
		if err != nil {
			c.log.Warn("cannot compute the SHA-512 of an image", "image", v.ID, "error", err)
		}
		return i, err
	})
	timeout := time.NewTimer(c.cfg.Timeout)
	defer timeout.Stop()
	select {
	case result := <-done:
		if result.Err != nil {
			return nil, result.Err
		}
		return result.Val.(*images.Image).Copy(), nil
	case <-ctx.Done():
	case <-timeout.C:
	}
	return nil, structs.Errorf(structs.KindConflict, "Image %s has no SHA-512 in the Image service, so its data is "+
		"being read once to compute it. Repeat the request in a few minutes.", v.ID)
}

// hash downloads an image and returns it with its size and SHA-512. It compares the data with the
// size, MD5 and SHA-256 that Glance has.
func (c *Client) hash(ctx context.Context, v *record) (*images.Image, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.AfterFunc(hashIdle, cancel)
	defer idle.Stop()
	i := v.image()
	body, err := c.download(ctx, i.ID)
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	sum, wanted := sha512.New(), map[hash.Hash]string{}
	if i.MD5 != "" {
		wanted[md5.New()] = i.MD5
	}
	if value(v.HashAlgo) == "sha256" && value(v.HashValue) != "" {
		wanted[sha256.New()] = *v.HashValue
	}
	all := []io.Writer{sum}
	for h := range wanted {
		all = append(all, h)
	}
	w := io.MultiWriter(all...)
	var size, n int64
	for ; err == nil; size += n {
		n, err = io.CopyN(w, body, 1<<20)
		idle.Reset(hashIdle)
	}
	if !errors.Is(err, io.EOF) {
		return nil, c.failure(err)
	}
	intact := i.Size == 0 || i.Size == size
	for h, want := range wanted {
		intact = intact && strings.EqualFold(hex.EncodeToString(h.Sum(nil)), want)
	}
	if !intact {
		return nil, structs.Errorf(structs.KindInvalid, "The data of image %s does not have the size or checksum "+
			"that the Image service has recorded.", i.ID)
	}
	i.Size, i.SHA512 = size, hex.EncodeToString(sum.Sum(nil))
	return i, nil
}
