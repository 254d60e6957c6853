package command

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack"
	"github.com/gophercloud/gophercloud/v2/openstack/config"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/imagedata"

	"github.com/kilonova-cloud/kilonova/command/vmsource"
)

// connectToSource logs in to a cloud of clouds.yaml. It ignores the flags and variables that choose this cloud, so
// that neither cloud gets the password of the other.
func (s *session) connectToSource(ctx context.Context, name string) (*connection, error) {
	settings, err := readCloud(name, cloudsFiles()...)
	if err != nil {
		return nil, err
	}
	if settings.get("auth_url") == "" {
		return nil, settings.lacks("auth_url")
	}
	general := &generalFlags{caCert: settings.get("cacert"), log: s.general.log}
	l, err := settings.transport(general)
	if err != nil {
		return nil, err
	}
	auth, err := settings.authOptions()
	if err != nil {
		return nil, err
	}
	if settings.get("password")+auth.TokenID+auth.ApplicationCredentialSecret == "" { // not $OS_PASSWORD
		auth.Password, err = s.askPassword(ctx, "Password in the cloud "+name)
		if err != nil {
			return nil, fmt.Errorf("%w, and %w", settings.lacks("password"), err)
		}
	}
	client := general.httpClient(l.tls)
	client.Transport = retryTransport{client.Transport}
	provider, err := config.NewProviderClient(ctx, auth, config.WithHTTPClient(client))
	if err != nil {
		return nil, fmt.Errorf("log in at %s: %w", auth.IdentityEndpoint, friendly(err))
	}
	return &connection{provider: provider, endpoint: l.endpoint, settings: *settings}, nil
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
	compute, err := c.open("compute", openstack.NewComputeV2, "2.47")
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
		Volume: callOf(c.open("block storage", openstack.NewBlockStorageV3, "")), Say: line.Say, Warn: line.Note,
		Download: func(ctx context.Context, id string) (io.ReadCloser, error) {
			return imagedata.Download(ctx, images.ServiceClient, id).Extract()
		}}
	m, err := cloud.Read(ctx, item.text("id"))
	if err != nil {
		return nil, nil, fmt.Errorf("cloud %s: %w", name, err)
	}
	return cloud, m, nil
}
