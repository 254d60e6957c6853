//go:build e2e

package e2e

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	mathrand "math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// jobTest does each kind of work on the data of a volume in each kind of store at once, and kills
// processes while the work is under way.
type jobTest struct {
	*sharedSite
	random *mathrand.Rand
	images [2]dataImage
	lanes  []map[string]string // for each type, the ids of what was made so far
	struck int                 // how often a kill has met unfinished work
}

type dataImage struct{ id, path string }

// A volumeJob is a request, and the status in which its result ends. In each text, {name} is an id of the
// lane.
type volumeJob struct {
	method, path, body string
	makes              string // the name for the id in the response
	result, status     string // the status "" means that the result is gone
}

var volumeJobs = []volumeJob{
	{"POST", "volumes", `{"volume": {"size": 1, "volume_type": "{type}", "imageRef": "{first}"}}`, "v",
		"volumes/{v}", "available"},
	{"POST", "snapshots", `{"snapshot": {"volume_id": "{v}"}}`, "s", "snapshots/{s}", "available"},
	{"POST", "volumes/{v}/action", `{"os-reimage": {"image_id": "{second}"}}`, "", "volumes/{v}", "available"},
	{"POST", "backups", `{"backup": {"volume_id": "{v}"}}`, "b", "backups/{b}", "available"},
	{"POST", "volumes/{v}/action", `{"revert": {"snapshot_id": "{s}"}}`, "", "volumes/{v}", "available"},
	{"POST", "volumes", `{"volume": {"snapshot_id": "{s}"}}`, "clone", "volumes/{clone}", "available"},
	{"DELETE", "snapshots/{s}", "", "", "snapshots/{s}", ""},
	{"POST", "backups/{b}/restore", `{"restore": {"volume_id": "{clone}"}}`, "", "volumes/{clone}", "available"},
	{"POST", "volumes/{v}/action", `{"os-extend": {"new_size": 2}}`, "", "volumes/{v}", "available"},
	{"POST", "volumes/{v}/action", `{"os-volume_upload_image": {"image_name": "v-{type}", "disk_format": "qcow2"}}`,
		"", "volumes/{v}", "available"},
	{"POST", "volumes/{clone}/action",
		`{"os-volume_upload_image": {"image_name": "clone-{type}", "disk_format": "qcow2"}}`, "", "volumes/{clone}",
		"available"},
	{"DELETE", "volumes/{v}", "", "", "volumes/{v}", ""},
	{"DELETE", "volumes/{clone}", "", "", "volumes/{clone}", ""},
}

// TestVolumeJobsSurviveKills kills the hosts' agents, their storage daemons or the server in each job. The
// conformance suite of the stores crashes them at each step inside of a job.
func TestVolumeJobsSurviveKills(t *testing.T) {
	t.Parallel()
	seed := mathrand.Uint64()
	t.Logf("seed %d", seed)
	j := &jobTest{sharedSite: newSharedSite(t), random: mathrand.New(mathrand.NewPCG(seed, 0))}
	j.images = [2]dataImage{j.newImage("first"), j.newImage("second")}
	rounds := 1
	if *long {
		rounds = 5
	}
	for range rounds {
		j.round()
	}
	t.Logf("%d jobs were under way at a kill", j.struck)
	require.NotZero(t, j.struck)
	require.Empty(t, strings.TrimSpace(j.messages()))
	j.requireNothingLeft()
}

func (j *jobTest) newImage(name string) dataImage {
	data := make([]byte, 8<<20)
	_, _ = rand.Read(data)
	path := filepath.Join(j.t.TempDir(), name)
	require.NoError(j.t, os.WriteFile(path, data, 0o600))
	return dataImage{j.os("image create -f value -c id --disk-format raw --file " + path + " " + name), path}
}

func (j *jobTest) round() {
	j.lanes = nil
	for _, kind := range []string{"local", "double", "nfs", "ceph"} {
		j.lanes = append(j.lanes, map[string]string{"type": kind, "first": j.images[0].id, "second": j.images[1].id})
	}
	for _, job := range volumeJobs {
		for _, ids := range j.lanes {
			j.begin(job, ids)
		}
		j.kill(job)
		for _, ids := range j.lanes {
			eventually(j.t, 3*time.Minute, fill(job.path+" "+job.body, ids), func() error { return j.ended(job, ids) })
		}
	}
	require.Empty(j.t, strings.TrimSpace(j.messages()), "a job has failed")
	for _, ids := range j.lanes {
		j.requireData("v-"+ids["type"], j.images[0])
		j.requireData("clone-"+ids["type"], j.images[1])
		j.os("volume backup delete " + ids["b"])
	}
}

func fill(text string, ids map[string]string) string {
	for name, id := range ids {
		text = strings.ReplaceAll(text, "{"+name+"}", id)
	}
	return text
}

// call returns the id and the status of the one object in the response.
func (j *jobTest) call(method, path, body string) (object struct{ ID, Status string }, err error) {
	b, err := j.cloud.sendAt("volume 3.68", method, volumeURL(j.cloud)+path, body)
	var response map[string]json.RawMessage
	if err == nil && len(b) > 0 {
		err = json.Unmarshal(b, &response)
	}
	for _, value := range response {
		err = json.Unmarshal(value, &object)
	}
	return object, err
}

func (j *jobTest) begin(job volumeJob, ids map[string]string) {
	made, err := j.call(job.method, fill(job.path, ids), fill(job.body, ids))
	require.NoError(j.t, err)
	if job.makes != "" {
		ids[job.makes] = made.ID
	}
}

func (j *jobTest) ended(job volumeJob, ids map[string]string) error {
	result, err := j.call(http.MethodGet, fill(job.result, ids), "")
	switch {
	case job.status == "" && err != nil && strings.Contains(err.Error(), ": 404 "):
		return nil
	case err == nil && result.Status != job.status:
		return fmt.Errorf("the status of the %s volume's result is %s", ids["type"], result.Status)
	}
	return err
}

// kill lets the work run for a random number of requests, and then kills and restarts processes.
func (j *jobTest) kill(job volumeJob) {
	for range j.random.IntN(100) {
		_ = j.ended(job, j.lanes[0])
	}
	for _, ids := range j.lanes {
		if j.ended(job, ids) != nil {
			j.struck++
		}
	}
	victims, daemons := j.clients, j.random.IntN(2) == 0
	if j.random.IntN(4) == 0 {
		victims = j.servers
	}
	for _, a := range victims {
		if a.kill(); daemons {
			a.killDaemons()
		}
	}
	for _, a := range victims {
		a.start()
	}
	eventually(j.t, time.Minute, "the server answers", func() error {
		_, err := j.call(http.MethodGet, "types/default", "")
		return err
	})
}

// requireData checks that an image has the data of another one, followed by zeros, and deletes it.
func (j *jobTest) requireData(name string, want dataImage) {
	path := filepath.Join(j.t.TempDir(), name)
	j.os("image save --file " + path + " " + name)
	out, err := exec.Command("qemu-img", "compare", "-f", "qcow2", "-F", "raw", path, want.path).CombinedOutput()
	require.NoError(j.t, err, "%s: %s", name, bytes.TrimSpace(out))
	j.os("image delete " + name)
}
