package command

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/imagedata"

	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/command/vmsource"
)

// connectToSource logs in to a cloud of clouds.yaml. It ignores the flags and variables that choose this cloud, so
// that neither cloud gets the password of the other.
func (s *session) connectToSource(ctx context.Context, name string) (*connection, error) {
	o := (&generalFlags{cloud: name, log: s.general.log}).options()
	o.AskPassword = s.askPassword
	clients, err := cloud.ConnectOpenStack(ctx, o)
	if err != nil {
		return nil, err
	}
	return newConnection(ctx, clients), nil
}

// openAt is open for an older microversion than the usual one.
func (c *connection) openAt(microversion string,
	find func(context.Context) (*gophercloud.ServiceClient, error)) (*service, error) {
	in, err := c.open(find)
	if err == nil {
		in.Microversion = microversion
	}
	return in, err
}

// callOf returns the calls of an API that may be missing in the catalog, which matters only if it is used.
func callOf(in *service, missing error) vmsource.API {
	if missing != nil {
		return func(context.Context, string, string, any, any) error { return missing }
	}
	return in.call
}

// readFromCloud reads the server at a place CLOUD/SERVER.
func (s *session) readFromCloud(ctx context.Context, place string,
	line *lateProgress) (*vmsource.Cloud, *vmsource.Machine, error) {
	name, server, _ := strings.Cut(place, "/")
	if name == "" || server == "" {
		return nil, nil, usagef("invalid source %q (want openstack:CLOUD/SERVER)", "openstack:"+place)
	}
	c, err := s.connectToSource(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	compute, err := c.openAt("2.47", c.clients.Compute)
	if err != nil {
		return nil, nil, err
	}
	images, err := c.imageAPI()
	if err != nil {
		return nil, nil, err
	}
	item, err := instanceResource.find(ctx, compute, server)
	if err != nil {
		return nil, nil, fmt.Errorf("cloud %s: %w", name, err)
	}
	cloud := &vmsource.Cloud{Compute: compute.call, Image: images.call, Network: callOf(c.networkAPI()),
		Volume: callOf(c.openAt("", c.clients.BlockStorage)), Say: line.Say, Warn: line.Note,
		Download: func(ctx context.Context, id string) (io.ReadCloser, error) {
			return imagedata.Download(ctx, images.ServiceClient, id).Extract()
		}}
	m, err := cloud.Read(ctx, item.text("id"))
	if err != nil {
		return nil, nil, fmt.Errorf("cloud %s: %w", name, err)
	}
	return cloud, m, nil
}
