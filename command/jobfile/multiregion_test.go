package jobfile

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/job"
)

const inRegions = `variable "count" { type = number }
variable "large" { default = 6 }
locals { twice = 2 * var.count }
job "shop" {
  multiregion {
    max_parallel = 2
    on_failure   = "revert"
    region "east" { vars = { count = var.large } }
    region "west" { vars = { count = 2 } }
  }
  group "web" {
    count  = local.twice
    flavor = "small"
    image  = "base"
  }
}
`

func TestEachRegionHasItsVariables(t *testing.T) {
	t.Parallel()
	region := func(name string, count int) api.RegionSpec {
		return api.RegionSpec{Name: name, Job: api.JobSpec{Name: "shop",
			Groups: []api.GroupSpec{{Name: "web", Count: &count, Flavor: "small", Image: "base"}}}}
	}
	want := &api.RolloutSpec{Name: "shop", MaxParallel: new(2), OnFailure: "revert",
		Regions: []api.RegionSpec{region("east", 12), region("west", 4)}}
	request, err := json.Marshal(want)
	require.NoError(t, err)
	for _, text := range []string{inRegions, string(request), `{"variable": {"n": {}}, "job": {"shop": {"multiregion":
		{"max_parallel": 2, "on_failure": "revert",
		"region": {"east": {"vars": {"n": 12}}, "west": {"vars": {"n": 4}}}},
		"group": {"web": {"count": "${var.n}", "flavor": "small", "image": "base"}}}}}`} {
		f, err := read(text, Input{})
		require.NoError(t, err, text)
		require.Equal(t, []any{"shop", want}, []any{f.Spec.Name, f.Rollout})
	}
	f, err := read(strings.Replace(inRegions, "vars = { count = 2 }", "", 1),
		Input{Vars: map[string]string{"count": "1", "large": "5"}})
	require.NoError(t, err)
	require.Equal(t, []api.RegionSpec{region("east", 10), region("west", 2)}, f.Rollout.Regions)
	for _, text := range []string{"job \"a\" {\n multiregion {}\n}", string(request)} {
		_, err = ReadPlain(api.JobFile{Text: text})
		require.ErrorContains(t, err, "needs `kilonova job run`")
	}
}

func TestValueThatAllRegionsReplaceIsRefused(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "vars.hcl")
	require.NoError(t, os.WriteFile(path, []byte("count = 5"), 0o600))
	for _, in := range []Input{{Vars: map[string]string{"count": "5"}}, {VarFiles: []string{path}}} {
		_, err := read(inRegions, in)
		require.EqualError(t, err, `stdin:8,28: the vars of every region set "count", so -var and -var-file cannot`)
		f, err := read(strings.Replace(inRegions, "count = 2", "count = local.twice", 1), in)
		require.NoError(t, err)
		require.Equal(t, 20, *f.Rollout.Regions[1].Job.Groups[0].Count)
	}
}

func TestMistakesOfRegions(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]string{
		{"count = 2", "count = -2", `^stdin:12,14: region "west": group "web": invalid count -4[^\n]*$`},
		{"count = 2", "count = 2, size = 1", `^stdin:9,28: region "west": the job has no variable "size"$`},
		{"count = 2", `count = "two"`, `^stdin:9,28: region "west": invalid value of variable "count"[^\n]*$`},
		{"vars = { count = 2 }", "", `^stdin:1,1: region "west": variable "count" has no value[^\n]*$`},
		{"{ count = 2 }", "[2]", `^stdin:9,28: invalid vars[^\n]*$`},
		{"var.large }", "var.count }", `^stdin:1,1: variable "count" has no value[^\n]*$`},
		{`"west"`, `"east"`, `^stdin:9,12: region "east": the name is empty, or another block has it$`},
		{`"revert"`, `"go"`, `^stdin:7,20: invalid on_failure[^\n]*$`},
		{"max_parallel = 2", "max_parallel = 0", `^stdin:6,20: invalid max_parallel 0[^\n]*$`},
		{"flavor", "flavour", `^stdin:13,5: region "east": An argument named "flavour"[^\n]*$`},
		{"  group", "  multiregion {}\n  group", `^stdin:11,3: a second block multiregion[^\n]*$`},
	} {
		f, err := read(strings.Replace(inRegions, c[0], c[1], 1), Input{})
		if err == nil {
			err = f.Explain(job.ValidateRollout(f.Rollout))
		}
		require.Error(t, err, c[1])
		require.Regexp(t, c[2], err.Error())
	}
}
