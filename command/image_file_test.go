package command

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGuessFormat(t *testing.T) {
	iso := make([]byte, formatHead)
	copy(iso[32769:], "CD001")
	for text, want := range map[string]string{"QFI\xfb": "qcow2", "KDMV": "vmdk", "conectix": "vhd", "vhdxfile": "vhdx",
		"": "raw", "x": "raw", string(iso): "iso"} {
		require.Equal(t, want, guessFormat([]byte(text), "x.img"))
	}
	require.Equal(t, "vhd", guessFormat(nil, "x.VHD"))
}
