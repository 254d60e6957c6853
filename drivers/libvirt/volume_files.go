package libvirt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"os/exec"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/nbd"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/qmp"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// QEMU gets the files of a volume as descriptors, so they stay closed to its user. go-libvirt cannot pass any.

// lentDescriptor and the name of the disk's node mark those descriptors in QEMU.
const lentDescriptor = "kilonova-volume "

func checkVirsh() error {
	if _, err := exec.LookPath("virsh"); err != nil {
		return driver.Errorf(driver.KindNotSupported, "that needs the program virsh (Debian package libvirt-clients)")
	}
	return nil
}

// passFiles gives QEMU descriptors of the layers. Only that of the top one can write.
func (h *host) passFiles(ctx context.Context, g *guest, req *driver.VolumePathRequest) (layers []nbd.Layer, _ error) {
	s, err := h.link.session(ctx)
	if err != nil {
		return nil, err
	}
	_, node := qmp.NodeNames(g.volume(req.VolumeID))
	var files []*os.File
	var script []string
	for i, l := range req.Layers {
		f, err := os.OpenFile(l.Path, layerFlags(i == len(req.Layers)-1, req.DirectIO), 0)
		if err != nil {
			return nil, fileError("open a file of volume "+req.VolumeID, err)
		}
		defer func() { _ = f.Close() }()
		// libvirt numbers its own sets from 0, or from the highest one that it finds when it starts.
		layer := nbd.Layer{Format: l.Format, FDSet: 1<<29 + rand.IntN(1<<29)}
		script = append(script, fmt.Sprintf(`qemu-monitor-command %s --pass-fds %d --return-value `+
			`'{"execute": "add-fd", "arguments": {"fdset-id": %d, "opaque": %q}}'`, g.id, 3+i, layer.FDSet,
			lentDescriptor+node))
		files, layers = append(files, f), append(layers, layer)
	}
	uri := h.cfg.URI + "?socket=" + url.QueryEscape(s.socket)
	virsh := exec.CommandContext(ctx, "virsh", "--connect", uri, strings.Join(script, ";"))
	virsh.ExtraFiles = files
	if out, err := virsh.CombinedOutput(); err != nil {
		if _, away := h.monitor(ctx, g).Major(); away != nil { // that is no refusal
			return nil, away
		}
		return nil, fmt.Errorf("virsh has not passed the files of volume %s: %w: %s", req.VolumeID, err,
			bytes.TrimSpace(out))
	}
	return layers, nil
}

// closeDescriptors closes what passFiles has given to QEMU for disks that have no files. The others must stay, because
// QEMU 7.2 takes new copies of them when permissions change. It closes them only while the guest runs.
func closeDescriptors(m qmp.Monitor) error {
	nodes, err := m.Nodes()
	if err != nil {
		return err
	}
	var sets []struct {
		ID  int `json:"fdset-id"`
		FDs []struct{ Opaque string }
	}
	if err := m.Execute("query-fdsets", qmp.Object{}, &sets); err != nil {
		return err
	}
	for _, set := range sets {
		if len(set.FDs) == 0 {
			continue
		}
		if node, lent := strings.CutPrefix(set.FDs[0].Opaque, lentDescriptor); lent && !nbd.IsFiles(nodes[node]) {
			err = errors.Join(err, m.Execute("remove-fd", qmp.Object{"fdset-id": set.ID}, nil))
		}
	}
	return err
}
