package libvirt

import (
	"context"
	"errors"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// VolumeUsage returns QEMU's counters for the volumes of all guests that run or are paused.
func (d *Driver) VolumeUsage(ctx context.Context) (all []*driver.VolumeUsage, err error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	records, err := call(ctx, h.link, "measure the disks", func(s *session) ([]golibvirt.DomainStatsRecord, error) {
		return s.ConnectGetAllDomainStats(nil, uint32(golibvirt.DomainStatsBlock),
			uint32(golibvirt.ConnectGetAllDomainsStatsActive))
	})
	if err != nil {
		return nil, err
	}
	for _, record := range records {
		id := instanceOf(record.Dom)
		if id == "" {
			continue
		}
		g, err := h.find(ctx, id)
		if _, foreign := errors.AsType[*foreignError](err); foreign || err == nil && g == nil {
			continue
		} else if err != nil {
			return nil, err
		}
		for _, disk := range newTypedParams(record.Params).diagnostics(0, nil).Disks {
			for i := range g.volumes {
				if v := &g.volumes[i]; v.Target != nil && v.Target.Dev == disk.Device {
					all = append(all, &driver.VolumeUsage{InstanceID: id, VolumeID: domain.VolumeID(v),
						ReadBytes: disk.ReadBytes, ReadRequests: disk.ReadRequests, WriteBytes: disk.WriteBytes,
						WriteRequests: disk.WriteRequests})
				}
			}
		}
	}
	return all, nil
}
