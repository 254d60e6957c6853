package api

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestStatuses sends each request of testdata/statuses.tsv for a volume in each status.
func TestStatuses(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join("testdata", "statuses.tsv"))
	require.NoError(t, err)
	c := newCloud(t)
	c.run(`type second
volume v "size":2
member POST /backups {"backup":{"volume_id":"$v"}} -> 202 backup.id>backup
finish
volume parent
member POST /snapshots {"snapshot":{"volume_id":"$parent"}} -> 202 snapshot.id>snapshot
finish`)
	rewind := c.core.Checkpoint()
	for line := range strings.Lines(string(text)) {
		if line[0] == '#' {
			continue
		}
		row := strings.Split(strings.TrimSpace(line), "\t")
		require.Len(t, row, 5, line)
		subject, request, success, refusal, allowed := row[0], row[1], row[2], row[3], strings.Fields(row[4])
		for status := range strings.FieldsSeq(volumeStatuses) {
			rewind()
			want, after, _ := strings.Cut(success, " ")
			if slices.Contains(allowed, status) == (allowed[0] == "not") {
				want, after = refusal, ""
			}
			if after == "" {
				after = status
			}
			c.run(fmt.Sprintf(`admin POST /volumes/%[1]s/action {"os-reset_status":{"status":%[2]q}} -> 202
%[3]s -> %[4]s
member GET /volumes/%[1]s -> 200 volume.status=%[5]s`, subject, status, request, want, after))
		}
	}
}
