package s3

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
)

func TestCRCsOfPartsCombine(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		algorithm := rapid.SampledFrom([]string{"CRC32", "CRC32C", "CRC64NVME"}).Draw(t, "algorithm")
		sum := func(data []byte) objects.Checksum {
			body := &Body{Reader: bytes.NewReader(data), Size: int64(len(data)), Algorithm: algorithm}
			d, err := body.Copy(io.Discard)
			require.NoError(t, err)
			return d.Checksum
		}
		pieces := rapid.SliceOfN(rapid.SliceOf(rapid.Byte()), 1, 5).Draw(t, "parts")
		var parts []*objects.Part
		for _, p := range pieces {
			parts = append(parts, &objects.Part{Size: int64(len(p)), Checksum: sum(p)})
		}
		require.Equal(t, sum(bytes.Join(pieces, nil)), combine(objects.Checksum{Algorithm: algorithm}, parts))
	})
}
