package driver

import (
	"strings"
	"time"

	driverpb "github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

func configurationToProto(in *Configuration) *driverpb.ConfigureRequest {
	if in == nil {
		return nil
	}
	return &driverpb.ConfigureRequest{
		Config:    in.Settings,
		DataDir:   in.DataDir,
		ImagesDir: in.ImagesDir,
	}
}

func configurationFromProto(in *driverpb.ConfigureRequest) *Configuration {
	if in == nil {
		return nil
	}
	return &Configuration{
		Settings:  in.Config,
		DataDir:   in.DataDir,
		ImagesDir: in.ImagesDir,
	}
}

func capabilitiesToProto(in *Capabilities) *driverpb.CapabilitiesResponse {
	if in == nil {
		return nil
	}
	return &driverpb.CapabilitiesResponse{
		Name:         in.Name,
		Version:      in.Version,
		ImageFormats: in.ImageFormats,
		Methods:      in.Methods,
		Traits:       in.Traits,

		InterfaceKinds: namesTo[string](in.InterfaceKinds),
		VolumeKinds:    namesTo[string](in.VolumeKinds),

		MigrationNeedsImage: in.MigrationNeedsImage,
		WantsInterfacesFile: in.WantsInterfacesFile,
	}
}

func capabilitiesFromProto(in *driverpb.CapabilitiesResponse) *Capabilities {
	if in == nil {
		return nil
	}
	return &Capabilities{
		Name:         in.Name,
		Version:      in.Version,
		ImageFormats: in.ImageFormats,
		Methods:      in.Methods,
		Traits:       in.Traits,

		InterfaceKinds: namesTo[InterfaceKind](in.InterfaceKinds),
		VolumeKinds:    namesTo[VolumeKind](in.VolumeKinds),

		MigrationNeedsImage: in.MigrationNeedsImage,
		WantsInterfacesFile: in.WantsInterfacesFile,
	}
}

func fingerprintToProto(in *Fingerprint) *driverpb.FingerprintResponse {
	if in == nil {
		return nil
	}
	return &driverpb.FingerprintResponse{
		Healthy:            in.Healthy,
		HealthDescription:  in.HealthDescription,
		HypervisorType:     in.HypervisorType,
		HypervisorVersion:  in.HypervisorVersion,
		HypervisorHostname: in.HypervisorHostname,
		Inventory:          inventoryToProto(&in.Inventory),
		Traits:             in.Traits,
		Architectures:      in.Architectures,
		Switches:           in.Switches,
		Cpu:                cpuInfoToProto(&in.CPU),
		Attributes:         in.Attributes,
		Checks:             valuesToProto(in.Checks, hostCheckToProto),
	}
}

func fingerprintFromProto(in *driverpb.FingerprintResponse) *Fingerprint {
	if in == nil {
		return nil
	}
	return &Fingerprint{
		Healthy:            in.Healthy,
		HealthDescription:  in.HealthDescription,
		HypervisorType:     in.HypervisorType,
		HypervisorVersion:  in.HypervisorVersion,
		HypervisorHostname: in.HypervisorHostname,
		Inventory:          value(inventoryFromProto(in.Inventory)),
		Traits:             in.Traits,
		Architectures:      in.Architectures,
		Switches:           in.Switches,
		CPU:                value(cpuInfoFromProto(in.Cpu)),
		Attributes:         in.Attributes,
		Checks:             valuesFromProto(in.Checks, hostCheckFromProto),
	}
}

func hostCheckToProto(in *HostCheck) *driverpb.HostCheck {
	return &driverpb.HostCheck{Name: in.Name, Passed: in.Passed, Text: in.Text, Cure: in.Cure,
		Blocks: string(in.Blocks)}
}

func hostCheckFromProto(in *driverpb.HostCheck) *HostCheck {
	return &HostCheck{Name: in.GetName(), Passed: in.GetPassed(), Text: in.GetText(), Cure: in.GetCure(),
		Blocks: Ability(in.GetBlocks())}
}

func eventToProto(in *Event) *driverpb.Event {
	if in == nil {
		return nil
	}
	return &driverpb.Event{
		InstanceId: in.InstanceID,
		Type:       string(in.Type),
		Time:       timeToProto(in.Time),
		Detail:     strings.ToValidUTF8(in.Detail, "\uFFFD"), // the hypervisor's words
	}
}

func eventFromProto(in *driverpb.Event) *Event {
	if in == nil {
		return nil
	}
	return &Event{
		InstanceID: in.InstanceId,
		Type:       EventType(in.Type),
		Time:       timeFromProto(in.Time),
		Detail:     in.Detail,
	}
}

func hostStatsToProto(in *HostStats) *driverpb.HostStatsResponse {
	if in == nil {
		return nil
	}
	return &driverpb.HostStatsResponse{
		KernelNanoseconds: in.KernelNanoseconds,
		IdleNanoseconds:   in.IdleNanoseconds,
		UserNanoseconds:   in.UserNanoseconds,
		IowaitNanoseconds: in.IOWaitNanoseconds,
		FrequencyMhz:      in.FrequencyMHz,
		UptimeSeconds:     in.UptimeSeconds,
	}
}

func hostStatsFromProto(in *driverpb.HostStatsResponse) *HostStats {
	if in == nil {
		return nil
	}
	return &HostStats{
		KernelNanoseconds: in.KernelNanoseconds,
		IdleNanoseconds:   in.IdleNanoseconds,
		UserNanoseconds:   in.UserNanoseconds,
		IOWaitNanoseconds: in.IowaitNanoseconds,
		FrequencyMHz:      in.FrequencyMhz,
		UptimeSeconds:     in.UptimeSeconds,
	}
}

func volumeConnectorToProto(in *VolumeConnector) *driverpb.VolumeConnectorResponse {
	if in == nil {
		return nil
	}
	return &driverpb.VolumeConnectorResponse{
		Ip:            in.IP,
		Host:          in.Host,
		InitiatorName: in.InitiatorName,
		Multipath:     in.Multipath,
		Attributes:    in.Attributes,
	}
}

func volumeConnectorFromProto(in *driverpb.VolumeConnectorResponse) *VolumeConnector {
	if in == nil {
		return nil
	}
	return &VolumeConnector{
		IP:            in.Ip,
		Host:          in.Host,
		InitiatorName: in.InitiatorName,
		Multipath:     in.Multipath,
		Attributes:    in.Attributes,
	}
}

func leaseToProto(in *LeaseRequest) *driverpb.LeaseRequest {
	if in == nil {
		return nil
	}
	return &driverpb.LeaseRequest{
		Remaining:     int64(in.Remaining),
		StopInstances: in.StopInstances,
	}
}

func leaseFromProto(in *driverpb.LeaseRequest) *LeaseRequest {
	if in == nil {
		return nil
	}
	return &LeaseRequest{
		Remaining:     time.Duration(in.Remaining),
		StopInstances: in.StopInstances,
	}
}
