package command

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/uuids"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "volume status", usage: "[options] ID|NAME", synopsis: "Show a volume and its health",
			agent: true, output: true, min: 1, max: 1, run: runVolumeStatus,
			prose: "Shows a volume, its attachments and why work on it has failed. It is degraded if a copy is " +
				"stale or on a host that is down, lost if no host that is up reaches data that is in sync, " +
				"and empty if its creation has failed. It is in doubt after a restore of the cluster's state, " +
				"until its copies are verified. Path is the way from its guest to its data: direct, local, remote or " +
				"shared, with the reason why it is no faster one. " +
				"Administrators also see the copies and their hosts. Names are those of your own project.",
		}
	})
}

func runVolumeStatus(ctx context.Context, s *session, args []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	v, err := findVolume(ctx, client, args[0])
	if err != nil {
		return err
	}
	return s.print(v, func(w io.Writer) { writeVolume(w, &v) })
}

func findVolume(ctx context.Context, client *api.Client, asked string) (api.Volume, error) {
	if asked == "" {
		return api.Volume{}, usagef("empty id (want the id or name of a volume)")
	}
	named, err := client.Volumes(ctx, api.VolumeFilter{Name: asked})
	how, whole := "are named", uuids.Valid(asked)
	if err == nil && len(named) == 0 && !whole && idPrefix.MatchString(asked) {
		how = "have ids that begin with"
		named, err = client.Volumes(ctx, api.VolumeFilter{})
		named = slices.DeleteFunc(named, func(v api.Volume) bool { return !beginsWith(v.ID, asked) })
	}
	switch {
	case err != nil:
		return api.Volume{}, err
	case len(named) == 0 && !whole && idPrefix.MatchString(asked):
		return api.Volume{}, volumeResource.missing(asked)
	case len(named) == 0 || whole: // a name must not hide another volume's id
		return client.Volume(ctx, pick(whole, strings.ToLower(asked), asked))
	case len(named) > 1:
		var ids []string
		for _, v := range named {
			ids = append(ids, v.ID)
		}
		return api.Volume{}, volumeResource.ambiguous(how, asked, ids)
	}
	return client.Volume(ctx, named[0].ID)
}

func writeVolume(w io.Writer, v *api.Volume) {
	lines := [][2]string{{"ID", v.ID}, {"Name", v.Name},
		{"Status", v.Status + pick(v.Moving, ", moving to another store", "")}, {"Health", v.Health},
		{"Size", fmt.Sprint(v.SizeGiB, " GiB")}, {"Type", v.Type}, {"Encrypted", yesNo(v.Encrypted)},
		{"Zone", v.Zone}, {"Project", v.ProjectID}}
	for _, a := range v.Attachments {
		lines = append(lines, [2]string{"Attachment", fmt.Sprintf("%s of instance %s%s (%s)", a.Device, a.InstanceID,
			pick(a.Host == "", "", " on "+a.Host), a.Status)})
	}
	if p := v.Path; p != nil {
		lines = append(lines, [2]string{"Path", p.Kind + pick(p.Reason == "", "", ": "+p.Reason) +
			pick(p.Detail == "", "", " ("+p.Detail+")")})
	}
	if l := v.Layout; l != nil {
		lines = append(lines, [][2]string{{"Store", l.Store + pick(v.Moving, ", moving to "+l.TargetStore, "")},
			{"Engine", l.Engine}, {"Generation", fmt.Sprint(l.Generation)}, {"Job", l.Job}}...)
		for _, c := range l.Copies {
			lines = append(lines, [2]string{"Copy", c.Host + ": " + copyText(c)})
		}
	}
	for _, m := range v.Messages {
		lines = append(lines, [2]string{"Message", messageText(m)})
	}
	details(w, lines)
}

func messageText(m api.VolumeMessage) string {
	return fmt.Sprintf("%s cannot %s: %s%s", moment(m.CreatedAt.Time), m.Action, m.Cause,
		pick(m.Detail == "" || m.Detail == m.Cause, "", " ("+m.Detail+")"))
}

// withVolumeMessage adds the newest message of a volume to err, if it can read one.
func (c *connection) withVolumeMessage(ctx context.Context, id string, err error) error {
	v, _ := c.native.Volume(ctx, id)
	if len(v.Messages) == 0 {
		return err
	}
	newest := slices.MaxFunc(v.Messages, func(a, b api.VolumeMessage) int {
		return a.CreatedAt.Compare(b.CreatedAt.Time)
	})
	return fmt.Errorf("%w\nMessage of the volume: %s", err, printable(messageText(newest)))
}

func copyText(c api.VolumeCopy) string {
	if c.Following {
		return "following the guest since " + moment(c.StaleAt.Time)
	}
	return pick(c.Stale, "stale since "+moment(c.StaleAt.Time), "in sync") + pick(c.Leaving, ", leaving", "") +
		pick(c.Down, ", host is down", "")
}
