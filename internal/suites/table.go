package main

import "time"

// suite is a set of tests that is too long to run for every change. `make e2e-NAME` runs it.
type suite struct {
	name string
	// own has the folders and files that the suite tests, as patterns of git. After a change in them, the suite starts
	// again instead of resuming. The files that define its tests in e2e belong to them.
	own   string
	setup []string // shell commands; they run again when the suite resumes
	steps []step
	// estimate is the time on two cores, until the record has one.
	estimate time.Duration
}

// step is a shell command. Its name stands for it in the record of a suite that has begun.
type step struct {
	name, command string
	// tests, if set, is the pattern for -run. The command is `go test` of one package, and resumes by test.
	tests string
}

const (
	build = "make --no-print-directory build"
	// By default each process with the race detector sleeps a second at its exit.
	race = "CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 go test -race -vet=off -count=1 -timeout 2h "
	// These tests mostly wait for processes, so more of them run at once than there are processors.
	e2e = "KILONOVA_BIN=$PWD/bin/kilonova go test ./e2e -tags e2e -vet=off -count=1 -parallel 5 -timeout 1h "
	// These tests have libvirt 11 and QEMU 10, and cannot build their guest.
	tickingGuest = "KILONOVA_GUEST_TICKS=1 scripts/guest-image/build build/ticking-guest"
	onDebian13   = "go test -vet=off -count=1 -exec $PWD/scripts/debian-13/run "

	// onlyLong are the tests that need -long, and deeperWithLong those that have more cases with it.
	onlyLong = "Coverage|ElectionWithManyHosts|CloudInit|EncryptedDisks|GoInstall|BuildOffline|VMware|" +
		"CinderWithKilledServers"
	deeperWithLong = "GroupSnapshots|KilledWhileARealGuest|VolumeJobs|KilledVolumeWork|WithCinder|" +
		"LentVolume"
)

// table has all suites. `make e2e` runs the tests in e2e that no step with the name e2e selects.
var table = []suite{
	{
		name: "ui", estimate: 5 * time.Minute,
		own:   "website/ui website/console server/ui server/native server/console api scripts/ui-*",
		setup: []string{build},
		steps: []step{
			{name: "pages", command: "KILONOVA_BIN=$PWD/bin/kilonova scripts/ui-tools playwright test --project=pages"},
		},
	},
	{
		name: "aws", estimate: 7 * time.Minute,
		own: "server/aws server/compute server/network nomadlike/blob/objectstore nomadlike/entity/ec2s " +
			"nomadlike/entity/objects examples/aws",
		setup: []string{build, "scripts/deps/install aws"},
		steps: []step{
			{name: "e2e", command: e2e, tests: "^TestAWS"},
			{name: "sdk", command: "make --no-print-directory aws-sdk"},
		},
	},
	{
		name: "libvirt", estimate: 4 * time.Minute,
		own:   "drivers/libvirt plugins scripts/libvirtd scripts/guest-image",
		steps: []step{{name: "driver", command: race + "./drivers/libvirt"}},
	},
	{
		name: "services", estimate: 15 * time.Minute,
		own: "server/external server/identity server/image server/metadata server/network/names server/notification " +
			"server/volume server/compute/neutron* server/compute/cinder* client/volume client/imagecache/rbd* " +
			"plugins/nbd nomadlike/entity/volumes command/agent/cinder.go command/agent/neutron.go " +
			"command/agent/images.go scripts/ceph scripts/cinder scripts/glance scripts/keystone scripts/neutron " +
			"scripts/deps/services e2e/testdata",
		setup: []string{build, "scripts/deps/install services"},
		steps: []step{
			// With more at once, Ceph answers so slowly that its store counts as down.
			{name: "e2e", command: e2e + "-parallel 3",
				tests: "^Test(With|LikeKeystone|Terraform|VolumesInSharedStores|VolumeJobs)"},
			{name: "packages", command: "make --no-print-directory race-services"},
		},
	},
	{
		name: "guests", estimate: 15 * time.Minute,
		own: "client/network client/metadata client/console client/configdrive client/runner client/health " +
			"drivers/libvirt drivers/redfish nomadlike/guestdata server/vpn scripts/guest-image " +
			"scripts/redfish-medium command/selftest",
		setup: []string{build},
		steps: []step{
			{name: "e2e", command: e2e, tests: "(Client|Cluster|Consoles|LifeOfA|Fences|WhileA)RealGuest|" +
				"^Test(BareMetal|GuestData|JobOfReal|NetworkGuests|RootVolume|SelftestGuests|VPN)"},
		},
	},
	{
		name: "volumes", estimate: 15 * time.Minute,
		own: "client/volume nomadlike/entity/volumes drivers/libvirt/volume* drivers/libvirt/pool* " +
			"drivers/libvirt/inject* drivers/libvirt/nbd plugins/nbd scripts/ceph",
		setup: []string{build, "scripts/deps/install long", tickingGuest},
		steps: []step{
			// With more at once, Ceph answers so slowly that its store counts as down.
			{name: "e2e", command: e2e + "-parallel 2",
				tests: "^Test(VolumeMovesBetween|VolumeBackupChains|VolumeReimage|GroupSnapshots|Managing|" +
					"KilledVolume|LentVolume)"},
			{name: "ceph", command: race + "./drivers/libvirt -run InCeph -ceph"},
			{name: "guestfs", command: race + "./drivers/libvirt -run WithGuestfs -guestfs"},
			{name: "lending-13", command: onDebian13 + "./drivers/libvirt -run LentVolumes -built-guest"},
			{name: "store-13", command: onDebian13 + "./client/volume/local"},
		},
	},
	{
		name: "backups", estimate: 35 * time.Minute,
		own: "server/backup server/kept client/backup internal/s3client " +
			"command/vmsource drivers/libvirt/open_disks.go drivers/libvirt/scratch.go " +
			"drivers/libvirt/pull.go scripts/debian-13",
		setup: []string{build, "scripts/deps/install long", tickingGuest},
		steps: []step{
			{name: "e2e", command: e2e, tests: "^Test((Backup|Import|LostDisk)OfARealGuest|ImportFromVirtV2V|FireDrill)"},
			{name: "debian-13", command: onDebian13 + "./drivers/libvirt " +
				"-run 'OfOneMoment|SurvivesTheReader|JobEndsEarly|OpenEncrypted|OpenDisksInFiles' -built-guest"},
		},
	},
	{
		name: "regions", estimate: 3 * time.Minute,
		own:   "nomadlike/federation nomadlike/entity/regions server/region server/compute/region* server/job/multiregion*",
		setup: []string{build},
		steps: []step{{name: "e2e", command: e2e, tests: "^TestRegion[A-Z]"}},
	},
	{
		name: "tempest", estimate: 8 * time.Minute,
		own:   "e2e/tempest scripts/deps/tempest",
		setup: []string{build, "scripts/deps/install tempest"},
		steps: []step{{name: "api", tests: "^Test", command: "KILONOVA_BIN=$PWD/bin/kilonova go test ./e2e/tempest " +
			"-tags e2e -vet=off -count=1 -parallel 3 -timeout 1h"}},
	},
	{
		name: "wine", estimate: 8 * time.Minute,
		own:   "*_windows.go *_windows_test.go drivers/hyperv/local",
		setup: []string{build, "scripts/deps/install long"},
		steps: []step{{name: "e2e", command: e2e, tests: "^TestWine"}},
	},
	{
		name: "host", estimate: 2 * time.Hour,
		own: "e2e/host packaging command/setup command/agent/hostcheck command/agent/firewall scripts/package " +
			"scripts/release scripts/components scripts/host-image scripts/debian-guest",
		setup: []string{
			"scripts/deps/install long",
			"make --no-print-directory guest-image build/released/kilonova package TARGETS=linux/amd64",
			"scripts/host-image/build build/host-image",
			"scripts/debian-guest/build build/debian-guest",
		},
		steps: []step{{name: "host", command: "go test ./e2e/host -tags e2e -count=1 -timeout 4h", tests: "^Test"}},
	},
	{
		name: "soak", estimate: 80 * time.Minute,
		own:   "e2e/soak_*",
		setup: []string{build},
		steps: []step{{name: "e2e", command: e2e + "-v -timeout 24h", tests: "^TestSoak"}},
	},
	{
		name: "long", estimate: 6 * time.Hour,
		own: "sim nomadlike/consensus drivers/hyperv drivers/vmware scripts/arm64-guest",
		setup: []string{build, "scripts/deps/install services", "scripts/deps/install aws",
			"scripts/deps/install long", tickingGuest},
		steps: []step{
			{name: "e2e", command: e2e + "-timeout 3h -long", tests: "^Test(" + onlyLong + ")"},
			{name: "deeper", command: e2e + "-timeout 3h -parallel 2 -long", tests: "^Test(" + deeperWithLong + ")"},
			{name: "packages", command: "make --no-print-directory package"},
			{name: "race", command: race + "-tags aws -p 1 ./..."},
			{name: "repeated", command: race + "-p 1 -count=10 ./nomadlike/cluster ./nomadlike/fsm"},
			{name: "repeated-client", command: race + "-p 1 -count=10 ./client/..."},
			{name: "hardware", command: race + "./drivers/libvirt -run HardwareCases -start-all"},
			{name: "gate-13", command: onDebian13 + "-timeout 1h " +
				"./drivers/libvirt -built-guest -start-all -skip Cases/aarch64 " +
				"-run 'HardwareCases|Permit|Trusts|UEFIGuest|LiveMigration(Keeps|OfAWriting|IsForced|IsAborted)'"},
			{name: "arm64", command: race + "./drivers/libvirt -run AArch64Debian -arm64"},
			{name: "local", command: race + "./client/volume/local -long -seeds 200"},
			{name: "shared", command: race + "-p 1 ./client/volume/nfs ./client/volume/ceph -long"},
			{name: "faults", command: "go test -count=1 -timeout 1h ./command/agent/hostcheck ./drivers/hyperv -long"},
			{name: "seeds", command: "go test -tags sim -count=1 -timeout 1h ./sim/campaign"},
			{name: "unseeded", command: race + "-tags sim -count=10 -run TestWithoutSeed ./sim"},
		},
	},
}
