//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// Bodies of interruptions that are requests about the second volume of an instance.
const attachVolume, extendVolume, detachVolume = "attach volume", "extend volume", "detach volume"

// blankVolume is the first volume of every instance in the tests that kill processes.
const blankVolume = `{"source_type": "blank", "destination_type": "volume", "volume_size": 1, ` +
	`"delete_on_termination": true}`

type volumeView struct {
	ID, Status  string
	Attachments []struct {
		Instance string `json:"server_id"`
	}
}

func volumeURL(c *cloud) string {
	return strings.Replace(c.compute.Endpoint, "/compute/v2.1/", "/volume/v3/", 1)
}

// changeVolume sends the lane's request about its second volume.
func (k *killTest) changeVolume(c *cloud, l *lane) (err error) {
	attachments := c.compute.Endpoint + "servers/" + l.id + "/os-volume_attachments"
	switch l.now().body {
	case attachVolume:
		if l.volume, err = createVolume(c); err == nil {
			_, err = c.send(http.MethodPost, attachments, fmt.Sprintf(`{"volumeAttachment": {"volumeId": %q}}`, l.volume))
		}
	case extendVolume:
		_, err = c.send(http.MethodPost, volumeURL(c)+"volumes/"+l.volume+"/action", `{"os-extend": {"new_size": 2}}`)
	case detachVolume:
		_, err = c.send(http.MethodDelete, attachments+"/"+l.volume, "")
	}
	return err
}

// createVolume returns an available volume.
func createVolume(c *cloud) (string, error) {
	var v struct{ Volume volumeView }
	b, err := c.send(http.MethodPost, volumeURL(c)+"volumes", `{"volume": {"size": 1}}`)
	if err == nil {
		err = json.Unmarshal(b, &v)
	}
	for deadline := time.Now().Add(20 * time.Second); err == nil && v.Volume.Status != "available"; {
		if err = c.get(volumeURL(c)+"volumes/"+v.Volume.ID, &v); time.Now().After(deadline) {
			err = fmt.Errorf("volume %+v is not available", v.Volume)
		}
	}
	return v.Volume.ID, err
}

// volumesAre returns an error unless every volume is at rest, and is attached to an instance that
// exists. Only an offloaded instance keeps a volume reserved.
func (k *killTest) volumesAre(c *cloud, a *agent, byID map[string]instanceView) error {
	var l struct{ Volumes []volumeView }
	if err := c.get(a.url()+"/volume/v3/volumes/detail", &l); err != nil {
		return err
	}
	reserved, has := 0, map[string]bool{}
	for _, v := range l.Volumes {
		switch {
		case v.Status == "reserved":
			reserved++
		case v.Status == "in-use" && byID[v.Attachments[0].Instance].ID != "":
			has[v.Attachments[0].Instance] = true
		case v.Status != "available":
			return fmt.Errorf("volume %+v", v)
		}
	}
	for _, i := range byID {
		if i.Host == "" && !has[i.ID] {
			reserved--
		} else if !has[i.ID] && i.VM != instances.VMError {
			return fmt.Errorf("%+v has lost its volume", i)
		}
	}
	if reserved > 0 {
		return fmt.Errorf("%d volumes are reserved for no instance", reserved)
	}
	return nil
}

// keepTwoCopies makes new volumes outlive their host.
func (k *killTest) keepTwoCopies() {
	b, err := k.cloud.send(http.MethodGet, volumeURL(k.cloud)+"types/default", "")
	require.NoError(k.t, err)
	var shown struct {
		Type struct{ ID string } `json:"volume_type"`
	}
	require.NoError(k.t, json.Unmarshal(b, &shown))
	_, err = k.cloud.send(http.MethodPost, volumeURL(k.cloud)+"types/"+shown.Type.ID+"/extra_specs",
		`{"extra_specs": {"kilonova:copies": "2"}}`)
	require.NoError(k.t, err)
}
