package main

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

const volumesPath = "/volume/v3/volumes"

// volumeRound creates a volume for each instance, attaches, detaches and deletes them.
func (l *load) volumeRound(ctx context.Context, a *agent) error {
	l.volume = false
	instances, err := l.create(ctx, a)
	if err != nil {
		return err
	}
	ids := make([]string, l.n)
	attachments := func(i int) string { return "/compute/v2.1/servers/" + instances.ids[i] + "/os-volume_attachments" }
	send := func(i int, method, path string, body, into any, want int) error {
		_, err := l.doAs(ctx, l.tenants[i%len(l.tenants)].token, method, path, body, into, want)
		return err
	}
	for _, phase := range []struct {
		name, during string
		request      func(i int) error
	}{
		{"create", "creating", func(i int) error {
			var out struct{ Volume identified }
			err := send(i, "POST", volumesPath, object{"volume": object{"size": 1}}, &out, http.StatusAccepted)
			ids[i] = out.Volume.ID
			return err
		}},
		{"attach", "attaching", func(i int) error {
			return send(i, "POST", attachments(i), object{"volumeAttachment": object{"volumeId": ids[i]}}, nil,
				http.StatusOK)
		}},
		{"detach", "detaching", func(i int) error {
			return send(i, "DELETE", attachments(i)+"/"+ids[i], nil, nil, http.StatusAccepted)
		}},
		{"delete", "deleting", func(i int) error {
			return send(i, "DELETE", volumesPath+"/"+ids[i], nil, nil, http.StatusAccepted)
		}},
	} {
		start := time.Now()
		took, _, err := each(l.n, l.clients, phase.request)
		if err == nil {
			err = l.waitVolumes(ctx, phase.during)
		}
		if err != nil {
			return err
		}
		l.printf("%s volume, to its end %8.0f /s   %s\n", phase.name, float64(l.n)/time.Since(start).Seconds(),
			percentiles(took))
	}
	return nil
}

// waitVolumes waits until no volume has a status. The next phase fails if one has ended in another
// status than it should.
func (l *load) waitVolumes(ctx context.Context, status string) error {
	for end := time.Now().Add(l.timeout); time.Now().Before(end); {
		var page struct{ Volumes []shown }
		path := volumesPath + "?all_tenants=1&limit=1&status=" + status
		if _, err := l.do(ctx, "GET", path, nil, &page, http.StatusOK); err != nil {
			return err
		}
		if len(page.Volumes) == 0 {
			return nil
		}
		if err := sleep(ctx, lookEvery); err != nil {
			return err
		}
	}
	return fmt.Errorf("a volume is still %s after %v", status, l.timeout)
}
