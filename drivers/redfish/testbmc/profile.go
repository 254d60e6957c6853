package testbmc

// Profile is how a maker's BMC differs from the schemas. The sources are the workarounds in sushy, Ironic
// and gofish, and published recordings. A profile has the habits of several generations at once.
type Profile struct {
	manufacturer string
	firmware     string
	managerLink  string // the name of the system's link, if it is not ManagedBy

	blindWhileOff bool    // names no storage while the machine is off
	busy          refusal // answers the first power-on after a power-off
	etags         etagRule

	drivesAtSystem bool     // and not at the manager
	consoleDrives  bool     // the first two drives serve only the BMC's own console
	patchMedia     bool     // drives have no actions
	imageAlone     bool     // InsertMedia refuses Inserted and WriteProtected
	parameters     []string // that InsertMedia demands beside Image
	slowInsert     bool
	slowEject      bool

	cdTarget       string   // the boot target of the virtual drive, if it is not Cd
	onlyOnce       bool     // refuses Continuous
	noDiskOverride bool     // does not boot with the target Hdd
	onlyChanges    bool     // refuses the boot mode, and the present value of BootSourceOverrideEnabled
	wholeBoot      bool     // demands target, duration and mode together
	resetsBoot     bool     // a new target resets the duration and the mode
	inSettings     []string // properties of Boot that only the settings resource takes
}

type etagRule int

const (
	etagOptional etagRule = iota
	etagRequired
	etagStrongOnly // required, and without the W/ with which the BMC sends it
	etagRefused
)

// Properties of Boot.
const (
	target  = "BootSourceOverrideTarget"
	enabled = "BootSourceOverrideEnabled"
	mode    = "BootSourceOverrideMode"
)

// dellCD is the boot target that only Dell's import of a configuration sets.
const dellCD = "VCD-DVD"

// Profiles has the makers by name. "standard" follows the schemas.
var Profiles = map[string]Profile{
	"standard": {manufacturer: "Test"},
	"hpe": {manufacturer: "HPE", blindWhileOff: true, onlyChanges: true,
		busy: refusal{400, "iLO.2.15.InvalidOperationForSystemState"}},
	"lenovo": {manufacturer: "Lenovo", drivesAtSystem: true, patchMedia: true, onlyOnce: true, noDiskOverride: true,
		etags: etagRequired},
	"supermicro": {manufacturer: "Supermicro", imageAlone: true, slowInsert: true, cdTarget: "UsbCd", resetsBoot: true},
	"dell9": {manufacturer: "Dell Inc.", firmware: "7.10.30.00", drivesAtSystem: true, slowEject: true,
		inSettings: []string{mode}, busy: refusal{500, "IDRAC.2.8.SYS518"}},
	"dell10": {manufacturer: "Dell Inc.", firmware: "1.20.25.00", drivesAtSystem: true, slowEject: true,
		cdTarget: dellCD, inSettings: []string{target, enabled, mode},
		busy: refusal{409, "Base.1.18.ActionParameterValueConflict"}},
	"huawei": {manufacturer: "Huawei", managerLink: "Managers", etags: etagRequired},
	"cisco":  {manufacturer: "Cisco Systems Inc", consoleDrives: true},
	"ami": {manufacturer: "AMI", wholeBoot: true, etags: etagRequired,
		parameters: []string{"TransferProtocolType", "TransferMethod", "UserName"}},
	"asrockrack": {manufacturer: "ASRockRack", wholeBoot: true, etags: etagRequired},
}

// ETagProfiles has the faults with ETags for which sushy names no maker.
var ETagProfiles = map[string]Profile{"strong only": {etags: etagStrongOnly}, "refused": {etags: etagRefused}}
