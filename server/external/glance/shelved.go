package glance

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Glance cannot know that an image is the only disk of a shelved instance, so such an image is protected there.

// guardPeriod is how often the leader looks for shelved instances whose images it has not protected yet.
const guardPeriod = time.Minute

// remove deletes an image in Glance. It lifts the protection of one that has TagShelved, or never got its data.
func (c *Client) remove(ctx context.Context, g *gophercloud.ServiceClient, id structs.ImageID) error {
	refusal := c.call(ctx, g, http.MethodDelete, path(id), nil, nil, nil)
	if !structs.IsKind(refusal, structs.KindForbidden) {
		return refusal
	}
	i, err := c.get(ctx, g, id)
	if err != nil {
		return err
	}
	if i.Status != images.ImageQueued && !slices.Contains(i.Tags, images.TagShelved) {
		return refusal
	}
	if err := c.setProtected(ctx, g, id, false); err != nil {
		return err
	}
	return c.call(ctx, g, http.MethodDelete, path(id), nil, nil, nil)
}

// CheckImage returns an error unless Glance has an image.
func (c *Client) CheckImage(ctx context.Context, id structs.ImageID) error {
	g, err := c.ownSession(ctx)
	if err == nil {
		_, err = c.get(ctx, g, id)
	}
	return err
}

// guardShelved protects the image of each shelved instance, for example one of an earlier release. Between two looks
// it returns the error of the last one, so that the status keeps showing an image that is gone.
func (k *Keeper) guardShelved(ctx context.Context, rd state.Reader) error {
	now := k.client.now()
	if now < k.nextGuard {
		return k.guardErr
	}
	k.nextGuard, k.guardErr = now.Add(guardPeriod), nil
	for ins := range instances.WithShelvedImage(rd) {
		id := ins.ShelvedImageID
		if k.guarded[id] || !ins.HasExternalShelvedImage(rd) {
			continue
		}
		err := k.client.protect(ctx, id)
		k.guarded[id] = err == nil
		if err != nil {
			k.guardErr = fmt.Errorf("cannot protect image %s of the shelved instance %s: %w", id, ins.ID, err)
		}
		if structs.IsKind(err, structs.KindUnavailable) {
			break
		}
	}
	return k.guardErr
}

// protect leaves a protection that a user has set as it is.
func (c *Client) protect(ctx context.Context, id structs.ImageID) error {
	g, err := c.ownSession(ctx)
	if err != nil {
		return err
	}
	if i, err := c.get(ctx, g, id); err != nil || i.Protected {
		return err
	}
	// The tag comes first, so that remove will lift the protection.
	if err := c.call(ctx, g, http.MethodPut, path(id)+"/tags/"+images.TagShelved, nil, nil, nil); err != nil {
		return err
	}
	return c.setProtected(ctx, g, id, true)
}

func (c *Client) setProtected(ctx context.Context, g *gophercloud.ServiceClient, id structs.ImageID, on bool) error {
	return c.call(ctx, g, http.MethodPatch, path(id), patchType, []operation{{"replace", "/protected", on}}, nil)
}
