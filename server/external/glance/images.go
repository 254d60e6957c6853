package glance

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/gophercloud/gophercloud/v2"
	"golang.org/x/sync/singleflight"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var _ compute.Images = (*Images)(nil)

// Images gives Compute the images of a Glance service.
type Images struct {
	*Client
	core nomadlike.Core // keeps what hosts need to know about images in use

	hashing singleflight.Group // by image id

	mu sync.Mutex
	// The records with a higher log index than markIndex were written after markTime.
	markIndex uint64
	markTime  structs.Time
}

// Images returns the images of the service for the Compute service of a cluster.
func (c *Client) Images(core nomadlike.Core) *Images { return &Images{Client: c, core: core} }

// callerSession returns a client with the caller's token.
func (c *Client) callerSession(caller policy.Caller) *gophercloud.ServiceClient {
	return c.withToken(caller.Token.Reveal())
}

var errNoImage = structs.Errorf(structs.KindNotFound, "Image not found.")

func path(id structs.ImageID) string { return "images/" + url.PathEscape(string(id)) }

func (c *Client) get(ctx context.Context, g *gophercloud.ServiceClient, id structs.ImageID) (*images.Image, error) {
	var v record
	if err := c.call(ctx, g, http.MethodGet, path(id), nil, nil, &v); err != nil {
		return nil, err
	}
	return v.image(), nil
}

// find returns the record of an image that the caller may see.
func (c *Images) find(ctx context.Context, caller policy.Caller, id string) (*record, error) {
	v := new(record)
	err := c.call(ctx, c.callerSession(caller), http.MethodGet, path(structs.ImageID(strings.ToLower(id))), nil, nil, v)
	if structs.IsKind(err, structs.KindNotFound) {
		err = errNoImage
	}
	return v, err
}

// Show implements compute.Images.
func (c *Images) Show(ctx context.Context, caller policy.Caller, id string) (*images.Image, error) {
	v, err := c.find(ctx, caller, id)
	if err != nil {
		return nil, err
	}
	return v.image(), nil
}

// Use implements compute.Images. It also copies what hosts need to know about the image to the
// state, unless the state has a recent and equal record.
func (c *Images) Use(ctx context.Context, caller policy.Caller, id string) (*images.Image, error) {
	v, err := c.find(ctx, caller, id)
	if err != nil {
		return nil, err
	}
	i := v.image()
	if i.Status != images.ImageActive {
		return i, nil
	}
	rd, err := c.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	known := images.GetImage(rd, i.ID)
	if i.SHA512 == "" {
		if known == nil || !known.External || known.SHA512 == "" || i.Size != 0 && i.Size != known.Size {
			return c.awaitHash(ctx, v)
		}
		i.SHA512, i.Size = known.SHA512, known.Size // the data of an active image does not change
	}
	if recent := c.recentIndex(rd.Index()); known != nil && known.ModifyIndex > recent && equalIgnoringMeta(known, i) {
		return i, nil
	}
	if err := c.mirror(ctx, i); err != nil {
		return nil, err
	}
	return i, nil
}

func (c *Images) mirror(ctx context.Context, i *images.Image) error {
	_, err := images.ImageMirror.Propose(ctx, c.core, &images.ImageMirrorRequest{Image: *i.Copy()})
	return err
}

// recentIndex returns a log index after which all writes are younger than half the retention time.
// Use writes older records again, so that the Keeper does not remove them during a create.
func (c *Images) recentIndex(current uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := c.now(); c.markTime.Add(retention/2) <= now {
		c.markIndex, c.markTime = current, now
	}
	return c.markIndex
}

// equalIgnoringMeta compares two images except for their log indexes.
func equalIgnoringMeta(known, i *images.Image) bool {
	k := *known
	k.Meta = i.Meta
	return reflect.DeepEqual(&k, i)
}

// List implements compute.Images. It returns all pages at once, because the image list of the
// Compute API (up to microversion 2.35) is sorted and paged here.
func (c *Images) List(ctx context.Context, caller policy.Caller, also string) (iter.Seq[*images.Image], error) {
	g := c.callerSession(caller)
	var found []*images.Image
	for marker := ""; ; {
		q := url.Values{"limit": {strconv.Itoa(c.cfg.PageSize)}, "sort": {"created_at:desc,id:desc"}}
		if marker != "" {
			q.Set("marker", marker)
		}
		var page struct {
			Images []*record `json:"images"`
			Next   string    `json:"next"`
		}
		if err := c.call(ctx, g, http.MethodGet, "images?"+q.Encode(), nil, nil, &page); err != nil {
			return nil, err
		}
		for _, v := range page.Images {
			found = append(found, v.image())
		}
		if page.Next == "" || len(page.Images) == 0 {
			break
		}
		marker = page.Images[len(page.Images)-1].ID
	}
	if also != "" && !slices.ContainsFunc(found, func(i *images.Image) bool { return string(i.ID) == also }) {
		i, err := c.Show(ctx, caller, also)
		if err != nil && !structs.IsKind(err, structs.KindNotFound) {
			return nil, err
		}
		if err == nil {
			at, _ := slices.BinarySearchFunc(found, i, func(a, b *images.Image) int {
				return int(b.CreatedAt - a.CreatedAt)
			})
			found = slices.Insert(found, at, i)
		}
	}
	return slices.Values(found), nil
}

// patchType is the media type of JSON patches to images.
var patchType = map[string]string{"Content-Type": "application/openstack-images-v2.1-json-patch"}

// ChangeProperties implements compute.Images. It sends only the properties that edit changed, so
// concurrent changes to others are kept. It rejects names of attributes, because Glance would
// change the attributes.
func (c *Images) ChangeProperties(ctx context.Context, caller policy.Caller, id string,
	edit func(map[string]string) error) error {
	i, err := c.Show(ctx, caller, id)
	if err != nil {
		return err
	}
	now := maps.Clone(i.Properties)
	if now == nil {
		now = map[string]string{}
	}
	if err := edit(now); err != nil {
		return err
	}
	if err := image.CheckPropertyNames(i.Properties, now); err != nil {
		return err
	}
	ops := patchOf(i.Properties, now)
	if len(ops) == 0 {
		return nil
	}
	return c.call(ctx, c.callerSession(caller), http.MethodPatch, path(i.ID), patchType, ops, nil)
}

// Delete implements compute.Images.
func (c *Images) Delete(ctx context.Context, caller policy.Caller, id string) error {
	imageID := structs.ImageID(strings.ToLower(id))
	rd, err := c.core.Read(ctx)
	if err != nil {
		return err
	}
	if conflict := instances.CheckImageDelete(rd, imageID); conflict != nil {
		_, hidden := c.find(ctx, caller, id) // the conflict names an instance
		return cmp.Or(hidden, conflict)
	}
	err = c.call(ctx, c.callerSession(caller), http.MethodDelete, path(imageID), nil, nil, nil)
	if structs.IsKind(err, structs.KindNotFound) {
		return errNoImage
	}
	return err
}

// Create implements compute.Images. The image belongs to the caller and stays queued until Receive
// uploads its data.
func (c *Images) Create(ctx context.Context, caller policy.Caller, i *images.Image) (func(), error) {
	if err := c.forgetDeletedBackups(ctx, caller, i); err != nil {
		return nil, err
	}
	g := c.callerSession(caller)
	var v record
	if err := c.call(ctx, g, http.MethodPost, "images", nil, creation(i), &v); err != nil {
		if structs.IsKind(err, structs.KindTooLarge) { // Nova's response to an exceeded image quota
			err = structs.Errorf(structs.KindForbidden, "Quota exceeded for images.")
		}
		return nil, err
	}
	i.External, i.Stores, i.ProjectID, i.Properties = true, []string{images.StoreGlance},
		structs.ProjectID(value(v.Owner)), maps.Clone(v.properties)
	return func() {
		if err := c.remove(context.WithoutCancel(ctx), g, i.ID); err != nil {
			c.log.Warn("cannot delete an abandoned image in the Image service", "image", i.ID,
				"error", err)
		}
	}, nil
}

// forgetDeletedBackups removes backups from the state that users have deleted in Glance. Otherwise
// the rotation would count them.
func (c *Images) forgetDeletedBackups(ctx context.Context, caller policy.Caller, i *images.Image) error {
	if i.Properties["image_type"] != "backup" {
		return nil
	}
	rd, err := c.core.Read(ctx)
	if err != nil {
		return err
	}
	var req images.ImageForgetRequest
	for b := range images.Images(rd) {
		if !b.External || b.Status != images.ImageActive || b.Properties["image_type"] != "backup" ||
			b.Properties["instance_uuid"] != i.Properties["instance_uuid"] {
			continue
		}
		_, err := c.Show(ctx, caller, string(b.ID))
		if structs.IsKind(err, structs.KindNotFound) {
			req.Images = append(req.Images, images.ImageVersion{ID: b.ID, IfIndex: b.ModifyIndex})
		} else if err != nil {
			return err
		}
	}
	if len(req.Images) == 0 {
		return nil
	}
	_, err = images.ImageForget.Propose(ctx, c.core, &req)
	return err
}

// Endpoint implements compute.Images.
func (c *Images) Endpoint() string { return c.cfg.Endpoint }
