package selftest

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
)

// checkVolume has the guest write to a volume, and read it after a second attach, so that no cache can answer. The
// volume stays attached for the migrations.
func (g *guest) checkVolume(ctx context.Context) (string, error) {
	id, err := g.createVolume(ctx)
	if err != nil {
		return "", err
	}
	if err := g.attach(ctx, id, "the guest cannot write to the volume"); err != nil {
		return "", err
	}
	if err := g.operate(ctx, http.MethodDelete, "os-volume_attachments/"+id, nil, nil); err != nil {
		return "", err
	}
	err = g.attach(ctx, id, "after a second attach, the guest does not read what it has written")
	if g.whySilent() != nil {
		return "attached and detached; not checked inside the guest", err
	}
	return "written, attached again and read", err
}

func (g *guest) createVolume(ctx context.Context) (string, error) {
	if g.Volume == nil {
		return "", skip("the cloud has no Block Storage API")
	}
	owned, err := g.Native.ProjectResources(ctx, g.ProjectID, api.InventoryOptions{Local: true})
	if err != nil {
		return "", err
	}
	fields := object{"name": g.instanceName(), "size": 1}
	if slices.Contains(owned.External, "Cinder") {
		return g.Volume.create(ctx, "volumes", "volume", fields, nil)
	}
	stores, err := g.Native.VolumeStores(ctx)
	switch {
	case err != nil:
		return "", err
	case hasOnlySwitches(g.home):
		return "", skip("the host attaches only volumes of an external Cinder")
	case len(stores) == 0:
		return "", skip("no host has a store for volumes")
	case slices.ContainsFunc(stores, func(s api.VolumeStore) bool { return s.Zone == g.home.Zone }):
		fields["availability_zone"] = g.home.Zone
	}
	return g.Volume.create(ctx, "volumes", "volume", fields, nil)
}

// attach fails with the text problem unless the guest finds its data on the volume.
func (g *guest) attach(ctx context.Context, id, problem string) error {
	if err := g.awaitVolume(ctx, id, "available"); err != nil {
		return err
	}
	body := object{"volumeAttachment": object{"volumeId": id}}
	if err := g.operate(ctx, http.MethodPost, "os-volume_attachments", body, nil); err != nil {
		return err
	}
	if err := g.awaitVolume(ctx, id, "in-use"); err != nil || g.whySilent() != nil {
		return err
	}
	_, ok, err := g.expect(ctx, func(f facts) bool { return f["volume"] == 1 })
	if err == nil && !ok {
		return &failure{text: problem, cause: "the store fails, or the image's kernel does not notice new disks",
			cure: "see `kilonova volume stores`, and try a distribution's image"}
	}
	return err
}

func (g *guest) awaitVolume(ctx context.Context, id, status string) error {
	return poll(ctx, pauses, func() (bool, error) {
		var answer struct{ Volume struct{ Status string } }
		err := g.Volume.get(ctx, "volumes/"+id, &answer)
		if !strings.HasPrefix(answer.Volume.Status, "error") {
			return answer.Volume.Status == status, err
		}
		err = fmt.Errorf("the volume has the status %s", answer.Volume.Status)
		own, _ := g.Native.Volume(ctx, id) // knows no volume of an external Cinder
		if len(own.Messages) > 0 {
			err = fmt.Errorf("%w: %s %s", err, own.Messages[0].Cause, own.Messages[0].Detail)
		}
		return false, err
	})
}
