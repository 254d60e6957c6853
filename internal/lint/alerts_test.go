package lint

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// An alert on a metric that does not exist never fires.
func TestAlertsNameMetrics(t *testing.T) {
	rules, err := os.ReadFile("../../packaging/prometheus/alerts.yml")
	require.NoError(t, err)
	definition := regexp.MustCompile(`(?:ewDesc|gauges\.New)\(\s*"(?:kilonova_)?(\w+)"`)
	var defined []string
	for _, s := range sources(t) {
		for _, m := range definition.FindAllSubmatch(s.text, -1) {
			defined = append(defined, "kilonova_"+string(m[1]))
		}
	}
	used := regexp.MustCompile(`kilonova_\w+`).FindAllString(string(rules), -1)
	require.NotEmpty(t, used)
	require.Subset(t, defined, used)
}
