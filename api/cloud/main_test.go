package cloud_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/imagedata"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
	"github.com/hashicorp/cli"

	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/command/agent"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/drivers"
	"github.com/kilonova-cloud/kilonova/internal/wait"
)

// TestMain runs the examples and tests in the environment of a development agent with simulated guests.
func TestMain(m *testing.M) {
	var err error
	if len(os.Args) >= 3 && os.Args[1] == "driver" { // the agent starts its own program
		err = drivers.Main(os.Args[2])
	} else {
		err = withAgent(func() { m.Run() })
	}
	if err != nil {
		log.Fatal(err)
	}
}

func withAgent(run func()) error {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "OS_") || strings.HasPrefix(name, "KILONOVA_") {
			_ = os.Unsetenv(name) // it may lead to a real cloud
		}
	}
	set, flags := config.NewFlagSet()
	if err := set.Parse(strings.Fields("-dev -driver fake -hosts 2 -log-level error -http-addr 127.0.0.1:0 " +
		"-rpc-addr 127.0.0.1:0 -serf-addr 127.0.0.1:0")); err != nil {
		return err
	}
	conf, err := config.Load(*flags)
	if err != nil {
		return err
	}
	defer os.RemoveAll(conf.DataDir)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithTimeout(context.Background(), 8*time.Minute)
	defer stop()
	ui := cli.NewMockUi()
	running.Go(func() {
		defer stop()
		agent.Run(ctx, conf, nil, ui)
	})
	backoff := wait.Backoff{Min: 10 * time.Millisecond, Max: 100 * time.Millisecond}
	for !strings.Contains(ui.OutputWriter.String(), "is ready") {
		if !backoff.Sleep(ctx) {
			return fmt.Errorf("the agent has not started: %s", ui.ErrorWriter)
		}
	}
	_ = os.Setenv("OS_CLIENT_CONFIG_FILE", filepath.Join(conf.DataDir, "clouds.yaml"))
	_ = os.Setenv("OS_CLOUD", "kilonova-demo")
	run()
	return nil
}

func addImage(ctx context.Context, name string) error {
	c, err := cloud.Connect(ctx, cloud.Options{Cloud: agent.AdminCloud})
	if err != nil {
		return err
	}
	defer c.Close()
	client, err := c.Image(ctx)
	if err != nil {
		return err
	}
	image, err := images.Create(ctx, client, images.CreateOpts{Name: name, DiskFormat: "raw", ContainerFormat: "bare",
		Visibility: new(images.ImageVisibilityPublic)}).Extract()
	if err != nil {
		return err
	}
	return imagedata.Upload(ctx, client, image.ID, strings.NewReader("no guest boots it")).ExtractErr()
}
