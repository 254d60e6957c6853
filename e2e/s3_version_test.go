//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/api"
)

const (
	// firstWithObjects is the first release that has S3.
	firstWithObjects = "3c763d48b96cf2f0233898edb550397e86b7d40e"
	withVersions     = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
	encryptionHeader = "X-Amz-Server-Side-Encryption"
)

// TestAWSBucketModule applies the settings of buckets, plans no change, and destroys them with their versions.
func TestAWSBucketModule(t *testing.T) {
	t.Parallel()
	a := newDev(t, "-driver", "fake")
	w := newAWSTools(t, newStock(t, a, "kilonova-admin"))
	w.useVariables()
	w.useMirror()
	configuration, err := os.ReadFile("testdata/buckets.tf")
	require.NoError(t, err)
	w.write("main.tf", configuration)
	w.run("tofu", "init")
	w.run("tofu", "apply", "-auto-approve")
	require.Contains(t, w.run("tofu", "plan", "-detailed-exitcode"), "No changes.")

	first := w.aws("s3api put-object --bucket full --key k --body main.tf --query VersionId")
	w.aws("s3 rm s3://full/k")
	require.Equal(t, "AES256",
		w.aws("s3api copy-object --bucket full --key k --copy-source full/k?versionId=%s --query ServerSideEncryption",
			first))
	require.Equal(t, strings.TrimSpace(string(configuration)), w.aws("s3 cp s3://full/k -"))
	require.JSONEq(t, "[[true, false], [false]]", w.run("aws", "s3api", "list-object-versions", "--bucket=full",
		"--page-size=1", "--output=json", "--query=[Versions[].IsLatest, DeleteMarkers[].IsLatest]"))

	w.run("tofu", "destroy", "-auto-approve")
	require.Empty(t, w.aws("s3 ls"))
}

// ask returns the answer of the first server to a request below the bucket.
func (f objectFleet) ask(method, path, body string, headers ...string) string {
	f.t.Helper()
	var answer strings.Builder
	require.NoError(f.t, f.key.send(f.t.Context(), method, f.servers[0].url()+"/box/"+path, strings.NewReader(body),
		len(body), &answer, headers...))
	return answer.String()
}

// The objects of a release read the same after an upgrade, and as null versions.
func TestAWSReleasedObjects(t *testing.T) {
	old := filepath.Join(buildCommit(t, firstWithObjects), "kilonova")
	f := newObjectFleet(t, 1, func(a *agent) { a.bin = old })
	f.ask("PUT", "empty", "")
	f.ask("PUT", "whole", string(randomObject(300_000)), "X-Amz-Tagging", "a=b", "X-Amz-Acl", "public-read",
		"X-Amz-Sdk-Checksum-Algorithm", "CRC32")
	upload := "parts?uploadId=" + regexp.MustCompile(`[0-9a-f]{32}`).FindString(f.ask("POST", "parts?uploads", ""))
	part := f.ask("PUT", upload+"&partNumber=1", "", "X-Amz-Copy-Source", "box/whole")
	f.ask("POST", upload, "<C><Part><PartNumber>1</PartNumber>"+regexp.MustCompile(`<ETag>.*</ETag>`).FindString(part)+
		"</Part></C>")
	read := func(version string) (all string) {
		for _, key := range []string{"empty", "whole", "parts"} {
			for _, resource := range []string{"", "acl", "tagging", "attributes"} {
				all += f.ask("GET", key+"?"+resource+version, "", "X-Amz-Object-Attributes",
					"ETag,Checksum,ObjectParts,ObjectSize")
			}
		}
		return all
	}
	before := read("")
	f.upgradeAtOnce()
	for _, through := range f.servers {
		eventually(t, 2*time.Minute, "a write", func() error { return f.put(through, "new", []byte("new")) })
	}
	require.True(t, before == read(""))
	f.ask("DELETE", "new?tagging&versionId=null", "")
	f.ask("DELETE", "new?versionId=null", "")
	eventually(t, 2*time.Minute, "versioning", func() error {
		return f.put(f.servers[0], "?versioning", []byte(withVersions))
	})
	require.True(t, before == read(""))
	f.ask("PUT", "whole", "later")
	f.ask("DELETE", "parts", "")
	require.True(t, before == read("&versionId=null"))
}

func requireNotOnDisk(t *testing.T, dir string, text []byte) {
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			data, _ := os.ReadFile(path) // it may have been removed
			require.False(t, bytes.Contains(data, text), path)
		}
		return nil
	}))
}

// Encrypted versions are on no disk in the clear. They are reported when they are lost, and return from a backup.
func TestAWSEncryptedVersionsReturnFromABackup(t *testing.T) {
	t.Parallel()
	f := startObjectFleet(t, drillSettings(t, fmt.Sprintf("dir = %q", t.TempDir())), nil)
	first := f.servers[0]
	older, newer := randomObject(1<<20), randomObject(100)
	require.NoError(t, f.put(first, "k", older, encryptionHeader, "AES256"))
	var writes errgroup.Group
	for i := range 90 {
		writes.Go(func() error { return f.put(f.servers[i%3], "?versioning", []byte(withVersions)) })
	}
	require.NoError(t, writes.Wait())
	require.NoError(t, f.put(f.servers[1], "k", newer, encryptionHeader, "AES256"))
	f.operate(first, "api DELETE /v1/buckets/box/object?key=k")
	f.awaitFiles(2, f.servers...)
	f.operate(first, "backup policy set -cron @yearly -keep daily=1 -all-projects cloud")
	f.operate(first, "backup policy run cloud")
	for _, a := range f.servers {
		requireNotOnDisk(t, a.dir, older[:32])
		requireNotOnDisk(t, a.dir, newer[:32])
		for _, path := range objectFiles(a) {
			require.NoError(t, os.Remove(path))
		}
	}
	require.ErrorContains(t, f.has(first, "k?versionId=null", older), "DataLost")
	eventually(t, time.Minute, "the lost version", func() error {
		if out := f.operate(first, "operator lost-objects"); !strings.Contains(out, "null") {
			return fmt.Errorf("it prints %s", out)
		}
		return nil
	})

	var page api.BucketPage
	listed := f.operate(first, "api GET /v1/buckets/box/objects?versions=true")
	require.NoError(t, json.Unmarshal([]byte(listed), &page))
	require.Len(t, page.Objects, 3)
	require.True(t, page.Objects[0].DeleteMarker && page.Objects[1].Superseded)
	const remove = "api DELETE /v1/buckets/box/object?key=k&version="
	for _, o := range page.Objects {
		f.operate(first, remove+o.Version)
	}
	f.operate(first, "api DELETE /v1/buckets/box")

	f.operate(first, "operator backup restore -replace")
	require.Equal(t, listed, f.operate(first, "api GET /v1/buckets/box/objects?versions=true"))
	f.operate(first, remove+page.Objects[0].Version)
	for _, a := range f.servers {
		eventually(t, time.Minute, "the older version", func() error { return f.has(a, "k?versionId=null", older) })
		require.NoError(t, f.has(a, "k", newer))
		requireNotOnDisk(t, a.dir, older[:32])
	}
}

// A public object has a plain link, unless the name of its bucket begins the paths of an API.
func TestAWSPublicLinksHideNoAPI(t *testing.T) {
	t.Parallel()
	a := newDev(t, "-driver", "fake")
	w := newAWSTools(t, newStock(t, a, "kilonova-admin"))
	key := s3KeyOf(t, w.run("/bin/cat", "exports"))
	for _, name := range strings.Fields("site compute identity image network placement volume console") {
		send := func(method, path string, headers ...string) {
			url := a.url() + "/" + name + path
			require.NoError(t, key.send(t.Context(), method, url, nil, 0, &bytes.Buffer{}, headers...))
		}
		send(http.MethodPut, "")
		send(http.MethodDelete, "?ownershipControls")
		send(http.MethodDelete, "?publicAccessBlock")
		send(http.MethodPut, "?acl", "X-Amz-Acl", "public-read")
		send(http.MethodPut, "/v3", "X-Amz-Acl", "public-read")
		response, err := http.Get(a.url() + "/" + name + "/v3")
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, name == "site", response.Header.Get("ETag") != "", name)
	}
}
