package glance

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Glance cannot know that an image is the only disk of a shelved instance, so such an image is protected there.

// guardPeriod is how often the leader looks at the images of shelved instances.
const guardPeriod = time.Minute

func (c *Client) setProtected(ctx context.Context, g *gophercloud.ServiceClient, id structs.ImageID, on bool) error {
	return c.call(ctx, g, http.MethodPatch, path(id), patchType, []operation{{"replace", "/protected", on}}, nil)
}

// remove deletes an image in Glance. It lifts only a protection that the cluster's record has: the cluster drops no
// other protected image than that of a shelved instance, and one that a user has protected since stays.
func (c *Client) remove(ctx context.Context, g *gophercloud.ServiceClient, i *images.Image) error {
	if i.Protected {
		if err := c.setProtected(ctx, g, i.ID, false); err != nil {
			return err
		}
	}
	return c.call(ctx, g, http.MethodDelete, path(i.ID), nil, nil, nil)
}

// guardShelved looks at the image of each shelved instance once, and again as long as an offload may come.
func (k *Keeper) guardShelved(ctx context.Context, rd state.Reader, p fsm.Proposer) error {
	now := k.client.now()
	if now < k.nextGuard {
		return nil
	}
	var failed error
	for ins := range instances.WithShelvedImage(rd) {
		i, hasGuest := images.GetImage(rd, ins.ShelvedImageID), ins.KeepsShelvedGuest(rd)
		if !ins.HasShelvedImage(rd) || !i.External || (k.guarded[i.ID] && !hasGuest) {
			continue
		}
		err := k.guard(ctx, p, i, hasGuest)
		k.guarded[i.ID] = err == nil
		if err != nil {
			failed = fmt.Errorf("cannot protect image %s of the shelved instance %s: %w", i.ID, ins.ID, err)
		}
		if structs.IsKind(err, structs.KindUnavailable) {
			break
		}
	}
	if failed == nil {
		k.nextGuard = now.Add(guardPeriod)
	}
	return failed
}

// guard protects an image that is not protected, such as one of an earlier release. It forgets one that is gone, so
// that no offload relies on it. The record of an only disk stays, because Glance may merely hide it.
func (k *Keeper) guard(ctx context.Context, p fsm.Proposer, i *images.Image, hasGuest bool) error {
	g, err := k.client.ownSession(ctx)
	if err != nil {
		return err
	}
	there, err := k.client.get(ctx, g, i.ID)
	switch gone := structs.IsKind(err, structs.KindNotFound); {
	case gone && hasGuest:
		req := &images.ImageForgetRequest{Images: []images.ImageVersion{{ID: i.ID, IfIndex: i.ModifyIndex}}}
		_, err = images.ImageForget.Propose(ctx, p, req)
		return err
	case gone:
		k.client.log.Error("the Image service lacks the only disk of a shelved instance", "image", i.ID)
		return nil
	case err != nil || there.Protected:
		return err
	}
	recorded := i.Copy()
	recorded.Protected = true // first, so that remove will lift it
	if _, err := images.ImageMirror.Propose(ctx, p, &images.ImageMirrorRequest{Image: *recorded}); err != nil {
		return err
	}
	return k.client.setProtected(ctx, g, i.ID, true)
}
