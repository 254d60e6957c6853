package main

const (
	build = "make --no-print-directory build"
	// By default each process with the race detector sleeps a second at its exit.
	race = "CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 go test -race -vet=off -count=1 -timeout 2h "
	// These tests mostly wait for processes, so more of them run at once than there are processors.
	e2e  = "KILONOVA_BIN=$PWD/bin/kilonova go test ./e2e -tags e2e -vet=off -count=1 -parallel 5 -timeout 1h "
	host = "go test ./e2e/host -tags e2e -count=1 -timeout 4h"
	// These tests have libvirt 11 and QEMU 10, and cannot build their guest.
	tickingGuest = "KILONOVA_GUEST_TICKS=1 scripts/guest-image/build build/ticking-guest"
	onDebian13   = "go test -vet=off -count=1 -exec $PWD/scripts/debian-13/run "

	// These tests need -long. Those of compiling build the product again.
	onlyLong  = "ElectionWithManyHosts|CloudInit|EncryptedDisks|VMware|CinderWithKilledServers"
	compiling = "Coverage|GoInstall|BuildOffline"
	// These tests have more cases with -long.
	deeperWithLong = "AllStores|KilledWhileARealGuest|VolumeJobs|KilledVolumeWork|WithCinder|LentVolume"

	// servicePackages and awsPackages repeat SERVICES and AWS_SDK of GNUmakefile.
	servicePackages = "./client/imagecache ./client/volume/ceph ./server/backup/target ./server/image/store/s3 " +
		"./server/metadata ./server/network/names ./server/notification"
	awsPackages = "./server/aws/ec2 ./server/aws/s3/api"
	// concurrentPackages are those of SEQUENTIAL in GNUmakefile that start goroutines, in their code or tests.
	concurrentPackages = "./command ./drivers/hyperv ./plugins/selinux ./server/compute/api " +
		"./server/compute/api/gophercloud ./server/identity/api ./server/image/api ./server/network/api " +
		"./server/volume/api ./server/tests/walk"
	driverPrograms = "./drivers/redfish/kilonova-driver-redfish ./drivers/vmware/kilonova-driver-vmware "
)

// Data that several steps use.
const (
	guestData    = "scripts/libvirtd/ scripts/guest-image/ "
	cephData     = "scripts/ceph/ "
	debian13Data = "scripts/debian-13/ "
	driverData   = guestData + "scripts/openvswitch/ drivers/libvirt/domain/testdata/ "
	serviceData  = cephData + "scripts/cinder/ scripts/glance/ scripts/keystone/ scripts/neutron/ scripts/deps/ "
	// The binary embeds the pages, but only the steps that open or build them depend on their sources.
	pageData    = "website/ui/ website/console/ scripts/ui- scripts/console-pages "
	packageData = "packaging/scripts/ LICENSE scripts/package scripts/components scripts/licenses scripts/version "
)

// table has all suites. `make e2e` runs the tests in e2e that no step with the name e2e selects.
var table = []suite{
	{
		name:  "ui",
		setup: []string{build},
		steps: []step{{name: "pages", data: pageData,
			command: "KILONOVA_BIN=$PWD/bin/kilonova scripts/ui-tools playwright test --project=pages"}},
	},
	{
		name:  "aws",
		setup: []string{build, "scripts/deps/install aws"},
		steps: []step{
			{name: "e2e", command: e2e, tests: "^TestAWS", data: guestData + "examples/aws/ scripts/deps/"},
			{name: "sdk", command: "make --no-print-directory aws-sdk", packages: awsPackages},
		},
	},
	{
		name:  "libvirt",
		steps: []step{{name: "driver", command: race + "./drivers/libvirt", data: driverData}},
	},
	{
		name:  "services",
		setup: []string{build, "scripts/deps/install services"},
		steps: []step{
			// With more at once, Ceph answers so slowly that its store counts as down.
			{name: "e2e", command: e2e + "-parallel 3", data: guestData + serviceData,
				tests: "^Test(With|LikeKeystone|Terraform|VolumesInSharedStores|VolumeJobs)"},
			{name: "packages", command: "make --no-print-directory race-services", packages: servicePackages,
				data: cephData},
		},
	},
	{
		name:  "guests",
		setup: []string{build},
		steps: []step{{name: "e2e", command: e2e, builds: "./drivers/redfish/kilonova-driver-redfish",
			data: guestData + pageData + "scripts/redfish-medium/ e2e/released-jobs/ examples/jobs/",
			tests: "(Client|Cluster|Consoles|LifeOfA|Fences|WhileA)RealGuest|" +
				"^Test(BareMetal|GuestData|JobOfReal|NetworkGuests|RootVolume|SelftestGuests|VPN)"}},
	},
	{
		name:  "volumes",
		setup: []string{build, "scripts/deps/install long", tickingGuest},
		steps: []step{
			// With more at once, Ceph answers so slowly that its store counts as down.
			{name: "e2e", command: e2e + "-parallel 2", data: guestData + cephData,
				tests: "^Test(AllStores|VolumeMovesBetween|VolumeReimage|KilledVolume|LentVolume)"},
			{name: "ceph", command: race + "./drivers/libvirt -run InCeph -ceph", data: guestData + cephData},
			{name: "guestfs", command: race + "./drivers/libvirt -run WithGuestfs -guestfs", data: guestData},
			{name: "lending-13", command: onDebian13 + "./drivers/libvirt -run LentVolumes -built-guest",
				data: guestData + debian13Data},
			{name: "store-13", command: onDebian13 + "./client/volume/local", data: debian13Data},
		},
	},
	{
		name:  "backups",
		setup: []string{build, "scripts/deps/install long", tickingGuest},
		steps: []step{
			{name: "e2e", command: e2e, data: guestData + cephData,
				tests: "^Test((Backup|Import|LostDisk|LostVolume)OfARealGuest|ImportFromVirtV2V|FireDrill)"},
			{name: "debian-13", data: guestData + debian13Data, command: onDebian13 + "./drivers/libvirt " +
				"-run 'OfOneMoment|SurvivesTheReader|JobEndsEarly|OpenEncrypted|OpenDisksInFiles' -built-guest"},
		},
	},
	{
		name:  "regions",
		setup: []string{build},
		steps: []step{{name: "e2e", command: e2e, tests: "^TestRegion[A-Z]"}},
	},
	{
		name:  "releases",
		setup: []string{build},
		steps: []step{
			{name: "data", command: e2e + "-all-releases", tests: "^TestReleased(Data|Jobs)",
				data: guestData + "internal/released/commits e2e/released-jobs/"},
			{name: "e2e", command: e2e, tests: "^TestOlderServers", data: "internal/released/commits"},
		},
	},
	{
		name:  "tempest",
		setup: []string{build, "scripts/deps/install tempest"},
		steps: []step{{name: "api", tests: "^Test", data: "e2e/tempest/ scripts/deps/",
			command: "KILONOVA_BIN=$PWD/bin/kilonova go test ./e2e/tempest -tags e2e -vet=off -count=1 " +
				"-parallel 3 -timeout 1h"}},
	},
	{
		name:  "wine",
		setup: []string{build, "scripts/deps/install long"},
		// TestWinePackages runs the tests of these two packages.
		steps: []step{{name: "e2e", command: e2e, tests: "^TestWine",
			packages: "./drivers/hyperv/local ./internal/secretfile"}},
	},
	{
		name: "host",
		setup: []string{
			"scripts/deps/install long",
			"make --no-print-directory guest-image build/released/kilonova package TARGETS=linux/amd64",
			"scripts/host-image/build build/host-image",
			"scripts/debian-guest/build build/debian-guest",
		},
		steps: []step{{name: "host", command: host, tests: "^Test", except: "^TestRelease$", builds: ".",
			data: packageData + "scripts/guest-image/ scripts/host-image/ scripts/debian-guest/ " +
				"internal/released/commits"}},
	},
	{
		name:  "soak",
		setup: []string{build},
		steps: []step{{name: "e2e", command: e2e + "-v -timeout 24h", tests: "^TestSoak", data: guestData}},
	},
	{
		name:  "long",
		setup: []string{build, "scripts/deps/install services", "scripts/deps/install long", tickingGuest},
		steps: []step{
			{name: "e2e", command: e2e + "-timeout 3h -long", tests: "^Test(" + onlyLong + ")",
				builds: "./drivers/vmware/kilonova-driver-vmware ./drivers/vmware/testvcenter/simulator",
				data:   guestData + serviceData + "scripts/debian-guest/ examples/jobs/"},
			{name: "race", command: race + concurrentPackages, builds: "./plugins/example/kilonova-driver-example",
				data: "server/backup/target/testdata/ packaging/selinux/"},
			{name: "gate-13", data: driverData + debian13Data, command: onDebian13 + "-timeout 1h " +
				"./drivers/libvirt -built-guest -start-all -skip Cases/aarch64 " +
				"-run 'HardwareCases|Permit|Trusts|UEFIGuest|LiveMigration(Keeps|OfAWriting|IsForced|IsAborted)'"},
			{name: "arm64", command: race + "./drivers/libvirt -run AArch64Debian -arm64",
				data: guestData + "scripts/arm64-guest/"},
			// Without -long, each run takes another sample of the steps at which a store crashes.
			{name: "local", command: race + "./client/volume/local -run 'Conformance$|Faults$' -seeds 25"},
			{name: "shared", command: race + "-p 1 ./client/volume/nfs ./client/volume/ceph " +
				"-run 'Conformance|WithCeph'", data: cephData},
			{name: "firewalls", command: "go test -count=1 -timeout 1h ./command/agent/hostcheck -long"},
		},
	},
	{
		name: "deep", when: beforeRelease,
		setup: []string{build, "scripts/deps/install services", "scripts/deps/install long", tickingGuest},
		steps: []step{
			{name: "deeper", command: e2e + "-timeout 3h -parallel 2 -long", tests: "^Test(" + deeperWithLong + ")",
				data: guestData + serviceData},
			{name: "hardware", command: race + "./drivers/libvirt -run HardwareCases -start-all", data: driverData},
			{name: "local", command: race + "./client/volume/local -long -seeds 200"},
			{name: "shared", command: race + "-p 1 ./client/volume/nfs ./client/volume/ceph -long", data: cephData},
			{name: "faults", command: "go test -count=1 -timeout 1h ./drivers/hyperv -long"},
			{name: "seeds", command: "go test -tags sim -count=1 -timeout 1h ./sim/campaign",
				builds: "./sim/cmd/oneseed"},
			// `make check` tries fewer cases of most properties.
			{name: "properties", packages: "./...", command: "go test -vet=off -count=1 -p 1 -timeout 1h " +
				`$(git grep -lF rapid.Check -- '*_test.go' | xargs dirname | sort -u | sed 's|^|./|')`},
			{name: "e2e", command: e2e + "-timeout 3h -long", tests: "^Test(" + compiling + ")",
				data: pageData + "scripts/deps/"},
			{name: "packages", command: "make --no-print-directory package", builds: driverPrograms + ".",
				data: packageData + pageData},
			{name: "release", command: host, tests: "^TestRelease$", builds: driverPrograms + ". ./internal/suites",
				data: packageData + pageData + "scripts/release scripts/site"},
			{name: "soak", command: e2e + "-timeout 3h -soak=1h", tests: "^TestSoak", data: guestData},
		},
	},
	{
		name: "flakes", when: onRequest,
		setup: []string{"scripts/deps/install services"},
		steps: []step{
			{name: "repeated", command: race + "-p 1 -count=10 ./nomadlike/cluster ./nomadlike/fsm"},
			{name: "repeated-client", command: race + "-p 1 -count=10 ./client/..."},
			{name: "unseeded", command: race + "-tags sim -count=10 -run TestWithoutSeed ./sim"},
		},
	},
}
