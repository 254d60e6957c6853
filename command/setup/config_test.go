package setup

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTextHasDriverAndBridges(t *testing.T) {
	t.Parallel()
	s := Settings{Name: "one", Client: true, Driver: "hyperv", Bridge: `The "first"`,
		Mappings: map[string]string{"rack.1": "br1"}}
	require.Equal(t, `name     = "one"
data_dir = "D:\\data"

client {
  enabled = true
  drivers = ["hyperv"]
  network {
    bridge_mappings = {
      public   = "The \"first\""
      "rack.1" = "br1"
    }
  }
}
`, s.text(`D:\data`))
}
