package command

import (
	"context"
	"fmt"
	"io"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	"github.com/kilonova-cloud/kilonova/api"
)

// planRequest returns the dry run for a request to the Compute API.
func planRequest(o *servers.CreateOpts, key string) api.PlanRequest {
	request := api.PlanRequest{FlavorID: o.FlavorRef, ImageID: o.ImageRef, Zone: o.AvailabilityZone, KeyName: key,
		SecurityGroups: o.SecurityGroups, AutoNetwork: o.Networks == "auto"}
	listed, _ := o.Networks.([]servers.Network)
	for _, n := range listed {
		request.NetworkIDs = append(request.NetworkIDs, n.UUID)
	}
	for _, d := range o.BlockDevice {
		volume := api.PlanVolume{SizeGiB: int64(d.VolumeSize), Boot: d.BootIndex == 0}
		switch {
		case d.SourceType == servers.SourceVolume:
			volume.VolumeID = d.UUID
		case volume.Boot:
			request.ImageID = d.UUID
		}
		request.Volumes = append(request.Volumes, volume)
	}
	return request
}

// plan prints the result of a dry run, and fails if no host fits.
func (s *session) plan(ctx context.Context, client *api.Client, request api.PlanRequest) error {
	plan, err := client.Plan(ctx, request)
	if err != nil {
		return err
	}
	return failUnless(plan.Fits, s.print(plan, func(w io.Writer) {
		if request.Count > 1 {
			printPlan(w, &plan)
			return
		}
		fit := plan.Explanation.Hosts
		for _, r := range plan.Explanation.Refused {
			fit -= r.Count
		}
		_, _ = fmt.Fprintf(w, "The instance fits on %d of %d hosts%s.\n", fit, plan.Explanation.Hosts,
			pick(plan.Host == "", "", "; the scheduler would choose "+plan.Host))
		printRefusals(w, plan.Explanation)
	}))
}

// printRefusals prints how many hosts each filter has refused, if any has.
func printRefusals(w io.Writer, x api.Explanation) {
	rows := [][]string{{"Filter", "Refused hosts", "Example"}}
	for _, r := range x.Refused {
		rows = append(rows, []string{r.Filter, fmt.Sprint(r.Count), r.Example})
	}
	if len(rows) > 1 {
		_, _ = fmt.Fprintln(w)
		table(w, rows)
	}
}
