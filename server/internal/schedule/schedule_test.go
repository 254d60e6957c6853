package schedule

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
		zone, err := Location(file.Name)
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
	const day = 24 * time.Hour
	s, err := Parse(fmt.Sprintf("0,30 0-2,9,23 %d %d *", change.Day(), change.Month()), change.Location().String())
	require.NoError(t, err)
	launch := change.AddDate(0, -5, 0)
	for at := change.Add(-day); at.Before(change.Add(2 * day)); at = at.Add(time.Minute) {
		if at.Minute()%30 == 0 && at.Day() == change.Day() && slices.Contains([]int{0, 1, 2, 9, 23}, at.Hour()) {
			launch = s.Next(launch)
			require.Equal(t, at.UTC(), launch.UTC(), change)
		}
	}
}

func TestSundayIsSeven(t *testing.T) {
	t.Parallel()
	for days, want := range map[string]string{"7": "0", "5-7,2": "5,6,0,2", "1-7/3": "1,4,0", "*/7": "*/7"} {
		require.Equal(t, "7 7 * 7 "+want, withSundayZero("7 7 * 7 "+days))
	}
}
