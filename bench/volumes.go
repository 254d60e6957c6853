package main

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

const volumesPath = "/volume/v3/volumes"

// volumeRound creates n volumes, attaches each to an instance of its own, detaches and deletes them.
func (l *load) volumeRound(ctx context.Context, n, c int) error {
	if _, err := l.do(ctx, "PUT", "/volume/v3/os-quota-sets/"+l.project,
		object{"quota_set": object{"volumes": -1, "gigabytes": -1}}, nil, http.StatusOK); err != nil {
		return err
	}
	instances, _, err := l.create(ctx, n, c)
	if err != nil {
		return err
	}
	ids := make([]string, n)
	attachments := func(i int) string { return "/compute/v2.1/servers/" + instances[i] + "/os-volume_attachments" }
	for _, phase := range []struct {
		name, during string
		request      func(i int) error
	}{
		{"create", "creating", func(i int) error {
			var out struct{ Volume struct{ ID string } }
			_, err := l.do(ctx, "POST", volumesPath, object{"volume": object{"size": 1}}, &out, http.StatusAccepted)
			ids[i] = out.Volume.ID
			return err
		}},
		{"attach", "attaching", func(i int) error {
			_, err := l.do(ctx, "POST", attachments(i), object{"volumeAttachment": object{"volumeId": ids[i]}}, nil,
				http.StatusOK)
			return err
		}},
		{"detach", "detaching", func(i int) error {
			_, err := l.do(ctx, "DELETE", attachments(i)+"/"+ids[i], nil, nil, http.StatusAccepted)
			return err
		}},
		{"delete", "deleting", func(i int) error {
			_, err := l.do(ctx, "DELETE", volumesPath+"/"+ids[i], nil, nil, http.StatusAccepted)
			return err
		}},
	} {
		start := time.Now()
		took, _, err := each(n, c, phase.request)
		if err == nil {
			err = l.waitVolumes(ctx, phase.during)
		}
		if err != nil {
			return err
		}
		l.printf("%s volume, to its end %8.0f /s   %s\n", phase.name, float64(n)/time.Since(start).Seconds(),
			percentiles(took))
	}
	return nil
}

// waitVolumes waits until no volume has a status. The next phase fails if one has ended in another
// status than it should.
func (l *load) waitVolumes(ctx context.Context, status string) error {
	for end := time.Now().Add(l.timeout); time.Now().Before(end); {
		var page struct{ Volumes []shown }
		if _, err := l.do(ctx, "GET", volumesPath+"?limit=1&status="+status, nil, &page, http.StatusOK); err != nil {
			return err
		}
		if len(page.Volumes) == 0 {
			return nil
		}
		select {
		case <-time.After(lookEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return fmt.Errorf("a volume is still %s after %v", status, l.timeout)
}
