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
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Glance cannot know that an image is the only disk of a shelved instance, so such an image is protected there.

// guardPeriod is how often the leader looks at the images of shelved instances.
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
	lift := []operation{{"replace", "/protected", false}}
	if err := c.call(ctx, g, http.MethodPatch, path(id), patchType, lift, nil); err != nil {
		return err
	}
	return c.call(ctx, g, http.MethodDelete, path(id), nil, nil, nil)
}

// guardShelved looks at the image of each shelved instance once, and again as long as an offload may come. Between
// two looks it returns the error of the last one, so that the status keeps showing it.
func (k *Keeper) guardShelved(ctx context.Context, rd state.Reader, p fsm.Proposer) error {
	now := k.client.now()
	if now < k.nextGuard || !settings.Reached(rd, fsm.FormatVersions) { // an older leader lifts no protection
		return k.guardErr
	}
	k.nextGuard, k.guardErr = now.Add(guardPeriod), nil
	for ins := range instances.WithShelvedImage(rd) {
		i, hasGuest := images.GetImage(rd, ins.ShelvedImageID), ins.KeepsShelvedGuest(rd)
		if !ins.HasShelvedImage(rd) || !i.External || (k.guarded[i.ID] && !hasGuest) {
			continue
		}
		err := k.guard(ctx, p, i, hasGuest)
		k.guarded[i.ID] = err == nil
		if err != nil {
			k.guardErr = fmt.Errorf("cannot protect image %s of the shelved instance %s: %w", i.ID, ins.ID, err)
		}
		if structs.IsKind(err, structs.KindUnavailable) {
			break
		}
	}
	return k.guardErr
}

// guard protects an image that is not protected, such as one of an earlier release. It forgets one that is gone, so
// that no offload relies on it. The record of an only disk stays, because Glance may merely hide it.
func (k *Keeper) guard(ctx context.Context, p fsm.Proposer, i *images.Image, hasGuest bool) error {
	g, err := k.client.ownSession(ctx)
	if err != nil {
		return err
	}
	there, err := k.client.get(ctx, g, i.ID)
	if structs.IsKind(err, structs.KindNotFound) && hasGuest {
		req := &images.ImageForgetRequest{Images: []images.ImageVersion{{ID: i.ID, IfIndex: i.ModifyIndex}}}
		_, err = images.ImageForget.Propose(ctx, p, req)
		return err
	}
	if err != nil || there.Protected {
		return err
	}
	// The tag comes first, so that remove will lift the protection.
	if err := k.client.call(ctx, g, http.MethodPut, path(i.ID)+"/tags/"+images.TagShelved, nil, nil, nil); err != nil {
		return err
	}
	return k.client.call(ctx, g, http.MethodPatch, path(i.ID), patchType, []operation{{"replace", "/protected", true}},
		nil)
}
