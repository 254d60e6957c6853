package consensus

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestRepeatedErrorsAreLoggedOncePerMinute(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		l := &quietLogger{Logger: hclog.New(&hclog.LoggerOptions{Output: &out})}
		for i := range 90 {
			l.Error("failed to heartbeat", "peer", "a", "backoff", i)
			l.Warn("failed to heartbeat", "peer", "b", "backoff", i)
			time.Sleep(time.Second)
		}
		require.Equal(t, 2, strings.Count(out.String(), "peer=a"))
		require.Equal(t, 2, strings.Count(out.String(), "peer=b"))
	})
}
