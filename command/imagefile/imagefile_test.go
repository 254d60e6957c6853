package imagefile

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGuessFormat(t *testing.T) {
	iso := make([]byte, FormatHead)
	copy(iso[32769:], "CD001")
	for text, want := range map[string]string{"QFI\xfb": "qcow2", "KDMV": "vmdk", "conectix": "vhd", "vhdxfile": "vhdx",
		"": "raw", "x": "raw", string(iso): "iso"} {
		require.Equal(t, want, GuessFormat([]byte(text), "x.img"))
	}
	require.Equal(t, "vhd", GuessFormat(nil, "x.VHD"))
}
