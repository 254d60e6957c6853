package command

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "migration status", usage: "[options] ID", synopsis: "Show a migration", agent: true, output: true,
			min: 1, max: 1, run: runMigrationStatus,
			prose: "Shows a migration, with its progress if it is a running live migration. ID is the number of " +
				"the migration, or the beginning of its UUID if that is unique.",
		}
	})
}

func runMigrationStatus(ctx context.Context, s *session, args []string) error {
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	compute, err := connection.compute()
	if err != nil {
		return err
	}
	m, err := findMigration(ctx, compute, args[0])
	if err != nil {
		return err
	}
	if m.live() {
		if m.Progress, err = progressOf(ctx, compute, m); err != nil {
			return err
		}
	}
	return s.print(m, func(w io.Writer) { details(w, migrationDetails(m)) })
}

// progressOf returns the progress of a live migration, or nil if the host does not report it, the
// migration has just ended, or the caller may not see it.
func progressOf(ctx context.Context, compute *gophercloud.ServiceClient, m *migrationView) (*migrationProgress, error) {
	var answer struct{ Migration migrationProgress }
	_, err := compute.Get(ctx, compute.ServiceURL("servers", m.InstanceID, "migrations", strconv.FormatInt(m.ID, 10)),
		&answer, nil)
	switch {
	case cloud.IsStatus(err, http.StatusNotFound) || cloud.IsStatus(err, http.StatusForbidden):
		return nil, nil
	case err != nil:
		return nil, cloud.Explain(err)
	case answer.Migration == migrationProgress{}:
		return nil, nil
	}
	return &answer.Migration, nil
}

func migrationDetails(m *migrationView) [][2]string {
	rows := [][2]string{{"ID", strconv.FormatInt(m.ID, 10)}, {"UUID", m.UUID}, {"Instance", m.InstanceID},
		{"Type", m.Type}, {"Status", m.Status}, {"From", m.Source}, {"To", m.Dest},
		{"Project", m.ProjectID}, {"User", m.UserID}, {"Created", moment(m.Created)}, {"Updated", moment(m.Updated)}}
	if p := m.Progress; p != nil {
		left := func(remaining, total int64) string {
			return fmt.Sprintf("%s of %s left", byteSize(remaining), byteSize(total))
		}
		rows = append(rows, [2]string{"Memory", left(p.MemoryRemaining, p.MemoryTotal)}, [2]string{
			"Disk", left(p.DiskRemaining, p.DiskTotal)})
	}
	return rows
}
