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

func read(text string, in Input) (*File, error) {
	in.Path, in.Stdin = "-", strings.NewReader(text)
	return Read(in)
}

const shop = `variable "image" { default = "shop-41" }
job "shop" {
  group "web" {
    count     = 4
    flavor    = "m1.small"
    image     = var.image
    user_data = <<-EOT
      #!/bin/sh
      echo "$${HOME}"
    EOT
    network "private" { security_groups = ["web"] }
    network "back" {}
    repair { delay = "1s" }
  }
}
`

func TestFormsGiveTheSameJob(t *testing.T) {
	t.Parallel()
	want := api.JobSpec{Name: "shop", Groups: []api.GroupSpec{{Name: "web", Count: new(4), Flavor: "m1.small",
		Image: "shop-41", UserData: "#!/bin/sh\necho \"${HOME}\"\n", Repair: &api.RepairSpec{Delay: "1s"},
		Networks: []api.NetworkSpec{{Name: "private", SecurityGroups: []string{"web"}}, {Name: "back"}}}}}
	request, err := json.Marshal(want)
	require.NoError(t, err)
	for _, text := range []string{shop, "\ufeff" + strings.ReplaceAll(shop, "\n", "\r\n"), string(request),
		`{"variable": {"image": {"default": "shop-41"}}, "job": {"shop": {"group": {"web": {"count": 4,
		"flavor": "m1.small", "image": "${var.image}", "user_data": "#!/bin/sh\necho \"$${HOME}\"\n",
		"network": {"private": {"security_groups": ["web"]}, "back": {}}, "repair": {"delay": "1s"}}}}}}`} {
		f, err := read(text, Input{})
		require.NoError(t, err, text)
		f.Spec.Source = nil
		require.Equal(t, want, f.Spec)
	}
}

func TestVariables(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"vars.hcl": "a = \"file\"\r\nb = \"file\"\r\n", "boot.tpl": "\ufeff${upper(who)}\r\n",
		"job.hcl": `variable "a" { default = "default" }
			variable "b" { default = "default" }
			variable "c" { default = "default" }
			variable "d" { default = "default" }
			variable "n" { type = number }
			variable "tags" { type = list(string) }
			locals {
			  all   = "${local.first} ${var.c} ${var.d}"
			  first = "${var.a} ${var.b}"
			}
			job "j" {
			  group "g" {
			    count     = var.n * 2
			    tags      = var.tags
			    metadata  = { all = local.all, raw = file("boot.tpl") }
			    user_data = templatefile("boot.tpl", { who = var.a })
			  }
			}`} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	const tricky = "\"x\"\n${file(\"job.hcl\")}"
	f, err := Read(Input{Path: filepath.Join(dir, "job.hcl"), VarFiles: []string{filepath.Join(dir, "vars.hcl")},
		Vars:   map[string]string{"a": tricky, "n": "2", "tags": `["x", "y"]`},
		Getenv: func(name string) (string, bool) { return "env", name != "KILONOVA_VAR_d" }})
	require.NoError(t, err)
	require.Equal(t, api.GroupSpec{Name: "g", Count: new(4), Tags: []string{"x", "y"},
		Metadata: map[string]string{"all": tricky + " file env default", "raw": "${upper(who)}\n"},
		UserData: strings.ToUpper(tricky) + "\n"}, f.Spec.Groups[0])
}

func TestMistakesHavePlaces(t *testing.T) {
	t.Parallel()
	_, err := read(`variable "image" {}
locals { a = local.a }
job "Shop" {
  group "web" {
    cuont  = 4
    image  = var.image
    flavor = nope
    repair { delay = "soon" }
    chekc "ready" {}
  }
}
`, Input{Vars: map[string]string{"imgae": "x"}})
	require.Error(t, err)
	lines := strings.Split(err.Error(), "\n")
	for i, want := range []string{`-var: the job has no variable "imgae"`, `stdin:1,1: variable "image" has no value`,
		`stdin:2,10: local "a" depends on a cycle`, `stdin:3,5: invalid job name`,
		`stdin:5,5: An argument named "cuont" is not expected here. Did you mean "count"?`,
		`stdin:7,14: There is no variable named "nope"`, `stdin:8,22: group "web": invalid delay`,
		`stdin:9,5: Blocks of type "chekc" are not expected here`} {
		require.Contains(t, lines[i], want, err)
	}
	require.Len(t, lines, 8)

	f, err := read(shop, Input{})
	require.NoError(t, err)
	for path, want := range map[string]string{"/groups/0/flavor": "5,17", "/groups/0/networks/1/name": "12,13",
		"/groups/0/networks/0/security_groups": "11,43", "/groups/0/key": "3,3", "": "2,1", "/groups/7/x": "2,1",
		"/unknown": "2,1"} {
		require.EqualError(t, f.Explain([]api.Problem{{Path: path, Message: "m"}}), "stdin:"+want+": m", path)
	}
}

func TestWhatIsNoJob(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"": "missing block job", "job {": "stdin:1,", "\xff\xfej": "UTF-8",
		"{": "stdin:1,", shop + `job "b" {}`: "a second job", `{"groups": [{"cuont": 1}]}`: "cuont",
		`{"groups": [{"Count": 1}]}`: "lower case", strings.Repeat("#", maxFile+1): "too large"} {
		_, err := read(text, Input{})
		require.ErrorContains(t, err, want)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(shop)
	f.Add(`locals { a = [local] }` + "\n" + `job "a" { type = null }`)
	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(text, "file") {
			t.Skip("it could read any file")
		}
		if file, err := read(text, Input{}); err == nil {
			_ = file.Explain(job.Validate(&file.Spec))
		}
	})
}

func TestTwoSpellingsOfAnAttributeAreAMistake(t *testing.T) {
	t.Parallel()
	_, err := read("job \"shop\" {}\nvariable \"v\" { type = object({ \u00e9 = string, e\u0301 = string }) }", Input{})
	require.ErrorContains(t, err, "stdin:2")
	require.ErrorContains(t, err, "invalid type: multiple attributes that normalize to \"\u00e9\"")
}
