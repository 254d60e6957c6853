// Command hyperv-simulator runs a simulated Hyper-V host as a process of its own, for tests.
//
//	hyperv-simulator host [-listen ADDR] [-name NAME] [-switch NAME]... [-peer NAME=ADDR]...
//	hyperv-simulator driver ADDR
//
// The host prints the address that it listens on, and runs until it is interrupted. The second form
// is a plugin for an agent: the real driver, with the host at ADDR in the place of Windows.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) > 0 && args[0] == "host":
		err = runHost(args[1:])
	case len(args) == 2 && args[0] == "driver":
		client := simulator.Dial(args[1])
		err = driver.Serve(driver.ServeConfig{Name: hyperv.Name, New: func(l hclog.Logger) driver.Driver {
			return hyperv.NewWith(l, client, client)
		}})
	default:
		fmt.Fprintln(os.Stderr, "usage: hyperv-simulator host [options] | hyperv-simulator driver ADDR")
		os.Exit(2)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runHost(args []string) error {
	config, peers := simulator.Config{Log: os.Stderr}, map[string]string{}
	flags := flag.NewFlagSet("host", flag.ExitOnError)
	listen := flags.String("listen", "127.0.0.1:0", "TCP `ADDR` to listen on; anyone who reaches it can remove files")
	flags.StringVar(&config.Name, "name", "", "`NAME` of the host")
	flags.Uint64Var(&config.Seed, "seed", 0, "Seed of Hyper-V's random choices")
	flags.DurationVar(&config.Delay, "delay", 0, "Duration of an ordinary job")
	flags.DurationVar(&config.MigrationDelay, "migration-delay", 0, "Duration of a migration")
	flags.Int64Var(&config.MemoryMiB, "memory", 0, "Memory in `MiB`")
	flags.IntVar(&config.VCPUs, "vcpus", 0, "Number of logical processors")
	flags.BoolVar(&config.AnyStorage, "any-storage", false, "Let every iSCSI target and every file on a share exist")
	flags.Func("switch", "`NAME` of a virtual switch; can be repeated", func(name string) error {
		config.Switches = append(config.Switches, name)
		return nil
	})
	flags.Func("peer", "`NAME=ADDR` of a destination of migrations; can be repeated", func(text string) error {
		name, address, found := strings.Cut(text, "=")
		if peers[name] = address; !found {
			return errors.New("want NAME=ADDR")
		}
		return nil
	})
	_ = flags.Parse(args) // exits on an error
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	l, err := net.Listen("tcp", *listen)
	if err != nil {
		return err
	}
	host := simulator.New(config)
	defer host.Stop()
	for name, address := range peers {
		host.AddPeer(name, simulator.Dial(address))
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	context.AfterFunc(ctx, host.Stop)
	fmt.Println(l.Addr())
	return host.Serve(l)
}
