package agent

import (
	"context"
	"net"

	"github.com/kilonova-cloud/kilonova/client"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// useCinder uses the volumes of an external Block Storage service, if the configuration names one.
func (a *agent) useCinder(cfg *cluster.Config) (err error) {
	c := &a.config.Server.Volume
	if c.Endpoint == "" {
		return nil
	}
	if a.cinder, err = c.Client(a.currentState, a.logger.Named("cinder")); err != nil {
		return err
	}
	cfg.ConnectVolume = a.cinder.Connect
	cfg.Duties = append(cfg.Duties, backgroundDuty("external-volumes", func(ctx context.Context, l cluster.Lead) {
		a.cinder.NewKeeper(l).Run(ctx)
	}))
	return nil
}

// volumeServices adds what Compute needs for volumes to the other services. It also returns the Block
// Storage service, which is nil if the agent uses a Cinder.
func (a *agent) volumeServices(co *compute.Options, others compute.Services) (compute.Services, *volume.Service) {
	if a.cinder != nil {
		return compute.CinderVolumes(a.server, a.cinder, co.Images, others), nil
	}
	own := volume.New(a.server, volume.Options{Images: co.Images, ImageLimits: co.ImageLimits,
		Stores: a.images.Stores, RootKey: a.server.RootKey})
	return compute.ClusterVolumes(a.server, own, others), own
}

// externalVolumes returns client.HostConfig.External.
func (a *agent) externalVolumes() client.ExternalVolumes {
	ip, _, _ := net.SplitHostPort(a.rpcAddr)
	return client.ExternalVolumes{IP: ip, CephKeyFiles: a.config.Client.CephKeyFiles}
}
