package job

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// missingImages returns the copies that this region would make of the images of a spec that only another region has,
// with their kernels and ramdisks.
func (s *Service) missingImages(ctx context.Context, caller policy.Caller, spec *api.JobSpec,
	from string) (copies []*images.Image, _ error) {
	if from == "" || from == regions.Own(s.core.Stale()) || s.Images == nil || len(spec.Groups) > maxGroups {
		return nil, nil
	}
	found := candidates{}
	if err := s.readImages(ctx, unprivileged(caller), found, spec.Groups); err != nil {
		return nil, err
	}
	var names []string
	want := func(name string) {
		if name != "" && found[name] == nil && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	for _, g := range spec.Groups {
		want(g.Image)
	}
	for n, named := 0, len(names); n < len(names); n++ {
		i, err := s.Images.PlanCopy(ctx, caller, from, names[n])
		if err != nil {
			return nil, err
		} else if i == nil || found[string(i.ID)] != nil {
			continue
		}
		copies, found[string(i.ID)] = append(copies, i), []string{string(i.ID)}
		if boot := instances.BootImagesOf(i.Properties); n < named {
			want(string(boot.Kernel))
			want(string(boot.Ramdisk))
		}
	}
	return copies, nil
}

// simulateCopies adds images to a simulation, and returns their ids.
func simulateCopies(ctx context.Context, sim *whatif.Simulation, copies []*images.Image) (ids []string, _ error) {
	for _, i := range copies {
		if _, err := images.ImageUpsert.Propose(ctx, sim,
			&images.ImageUpsertRequest{Image: *i, Create: images.GetImage(sim.State(), i.ID) == nil}); err != nil {
			return nil, err
		}
		ids = append(ids, string(i.ID))
	}
	return ids, nil
}

// beginCopies asks a region to copy the images that its plan has assumed.
func (c *regionCall) beginCopies(ctx context.Context) error {
	for _, id := range c.Copies {
		if _, err := c.client.CopyImage(ctx, id, c.mark.Region); err != nil {
			return err
		}
	}
	c.Stage = jobs.StageCopying
	return nil
}

// awaitCopies finds out whether a region has those images.
func (c *regionCall) awaitCopies(ctx context.Context) error {
	for _, id := range c.Copies {
		i, err := c.client.ImageCopy(ctx, id)
		switch status := images.ImageStatus(i.Status); {
		case err != nil || status == images.ImageImporting:
			return err
		case status != images.ImageActive:
			return finalErrorf("the copy of image %s is %s: %s", id, status, i.Reason)
		}
	}
	c.Stage = jobs.StageReady
	return nil
}
