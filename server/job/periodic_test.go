package job

import (
	"archive/zip"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
)

// Around each change of a zone's clocks, a schedule has the times that a search by minutes finds.
func TestScheduleAtChangesOfClocks(t *testing.T) {
	t.Parallel()
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	require.NoError(t, err)
	zones, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(goroot)), "lib", "time", "zoneinfo.zip"))
	require.NoError(t, err)
	defer zones.Close()
	changes := 0
	for _, file := range zones.File {
		zone, err := location(file.Name)
		require.NoError(t, err)
		_, change := time.Date(2027, 1, 2, 0, 0, 0, 0, zone).ZoneBounds()
		for ; change.Year() == 2027; _, change = change.ZoneBounds() {
			changes++
			requireLaunchesAround(t, change)
		}
	}
	require.Greater(t, changes, 100)
}

func requireLaunchesAround(t *testing.T, change time.Time) {
	p := &jobs.Periodic{Cron: fmt.Sprintf("0,30 0-2,9,23 %d %d *", change.Day(), change.Month()),
		TimeZone: change.Location().String()}
	s, err := scheduleOf(p)
	require.NoError(t, err)
	launch := change.AddDate(0, -5, 0)
	for at := change.Add(-day); at.Before(change.Add(2 * day)); at = at.Add(time.Minute) {
		if at.Minute()%30 == 0 && at.Day() == change.Day() && slices.Contains([]int{0, 1, 2, 9, 23}, at.Hour()) {
			launch = s.Next(launch)
			require.Equal(t, at.UTC(), launch.UTC(), p)
		}
	}
}
