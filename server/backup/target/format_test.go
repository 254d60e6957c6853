package target

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var record = flag.Bool("record", false, "write testdata/vN for the current format, which must not exist")

func recordedChunks() (first, last []byte) {
	return bytes.Repeat([]byte("Kilonova"), ChunkSize/8), []byte("the end of the disk")
}

// recordedManifest sets each field of format 1.
func recordedManifest() *Manifest {
	first, last := recordedChunks()
	return &Manifest{ID: "b1", CreatedAt: time.Date(2027, 1, 1, 2, 0, 0, 0, time.UTC), PolicyID: "p1",
		PolicyName: "nightly", Consistency: "frozen",
		Instance: Instance{ID: "i1", Name: "web", Hostname: "www", Description: "the shop", ProjectID: "project",
			UserID: "user", Zone: "nova", Driver: "libvirt", ImageID: "image", MachineType: "pc-q35-7.2",
			Flavor: Flavor{ID: "f1", Name: "small", VCPUs: 2, MemoryMiB: 512, RootGiB: 1, EphemeralGiB: 2, SwapMiB: 3,
				ExtraSpecs: map[string]string{"hw:tpm_version": "2.0"}},
			ImageProperties: map[string]string{"hw_firmware_type": "uefi"}, Metadata: map[string]string{"a": "b"},
			Tags: []string{"prod"}, UserData: []byte("#cloud-config"), KeyName: "key",
			PublicKeys: []string{"ssh-ed25519 AAAA"}, ConfigDrive: true},
		Ports: []Port{{ID: "port", NetworkID: "n1", NetworkName: "private", MAC: "fa:16:3e:00:00:01",
			FixedIPs: []FixedIP{{"s1", netip.MustParseAddr("10.0.0.5")}}, PortSecurity: true,
			SecurityGroups: []SecurityGroup{{"g1", "default"}}}},
		Disks: []Disk{
			{Name: "root", Size: 2*ChunkSize + int64(len(last)), Device: "vda", Bus: "virtio", Encrypted: true,
				Chunks: []Chunk{{Sum: sumOf(string(first))}, {Index: 2, Sum: sumOf(string(last))}}},
			{Name: "v1", Size: 1 << 30, Device: "sda", Bus: "sata", BootIndex: -1, CDROM: true, Volume: &Volume{
				Name: "data", Type: "fast", Metadata: map[string]string{"c": "d"}, DeleteOnTermination: true}},
		},
		UEFIVariables: []byte("variables"), TPMState: []byte("state"), TPMKey: []byte("key")}
}

// The targets in testdata were written by earlier releases. They never change.
func TestRecordedTargetsOpen(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	first, last := recordedChunks()
	if *record {
		dir := filepath.Join("testdata", fmt.Sprint("v", version))
		require.NoError(t, os.Mkdir(dir, 0o755))
		target := open(t, Options{Dir: dir})
		target.cost = defaultCost
		require.NoError(t, target.Claim(ctx, Writer{Cluster: "c1", RestoredAt: recordedManifest().CreatedAt}))
		backUp(t, target.Folder("i1"), "b1", string(first), string(last))
		_, err := target.Folder("i1").Commit(ctx, recordedManifest())
		require.NoError(t, err)
	}
	for v := 1; v <= version; v++ {
		dir := t.TempDir()
		require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata", fmt.Sprint("v", v)))))
		target := open(t, Options{Dir: dir})
		require.ErrorContains(t, target.Claim(ctx, Writer{Cluster: "c1"}), "restored at 2027-01-01T02:00:00Z")
		f := target.Folder("i1")
		m, err := f.Manifest(ctx, "b1")
		require.NoError(t, err)
		require.Equal(t, recordedManifest(), m)
		for i, want := range [][]byte{first, last} {
			got, err := f.Get(ctx, m.Disks[0].Chunks[i].Sum)
			require.NoError(t, err)
			require.True(t, bytes.Equal(want, got))
		}
	}
}

func TestDecodersAreBounded(t *testing.T) {
	t.Parallel()
	key := random(keySize)
	sealed, err := seal(nil, key, "name", make([]byte, ChunkSize+1))
	require.NoError(t, err)
	_, err = chunkOpener.open(key, "name", sealed)
	require.ErrorContains(t, err, "cannot be decompressed")
	plain, err := manifestOpener.open(key, "name", sealed)
	require.NoError(t, err)
	require.Equal(t, ChunkSize+1, len(plain))

	for _, c := range []cost{{0, 8, 1}, {17, 8, 1}, {1, 1<<20 + 1, 1}, {1, 8, 0}} {
		k := keyFile{Version: 1, KDF: "argon2id", cost: c}
		k.Checksum = k.checksum()
		text, err := json.Marshal(k)
		require.NoError(t, err)
		_, err = decodeKeyFile(text)
		require.ErrorContains(t, err, "out of range")
	}
}

func FuzzDecoders(f *testing.F) {
	key := make([]byte, keySize)
	keyText, err := encodeKeyFile(key, key, lowCost)
	require.NoError(f, err)
	manifest, err := json.Marshal(recordedManifest())
	require.NoError(f, err)
	sealed, err := seal(nil, key, "name", manifest)
	require.NoError(f, err)
	for _, seed := range append(corruptions(sealed), keyText, manifest, sealed) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = decodeKeyFile(data)
		if plain, err := chunkOpener.open(key, "name", data[:len(data):len(data)]); err == nil {
			require.Equal(t, manifest, plain)
		}
		if m, err := decodeManifest(data, (&Target{}).Folder("i1"), "b1"); err == nil {
			disks, used := m.Size()
			require.True(t, 0 <= used && used <= disks)
		}
	})
}
