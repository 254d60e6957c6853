package driver

import (
	"time"

	driverpb "github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

func specToProto(in *InstanceSpec) *driverpb.InstanceSpec {
	if in == nil {
		return nil
	}
	return &driverpb.InstanceSpec{
		Ref:             refToProto(&in.InstanceRef),
		Name:            in.Name,
		Hostname:        in.Hostname,
		ProjectId:       in.ProjectID,
		UserId:          in.UserID,
		Vcpus:           int64(in.VCPUs),
		MemoryMib:       in.MemoryMiB,
		RootGib:         in.RootGiB,
		EphemeralGib:    in.EphemeralGiB,
		EphemeralDisks:  valuesToProto(in.EphemeralDisks, ephemeralToProto),
		Key:             in.Key,
		HostId:          in.HostID,
		LostHostId:      in.LostHostID,
		SwapMib:         in.SwapMiB,
		ExtraSpecs:      in.ExtraSpecs,
		Image:           imageToProto(in.Image),
		PowerOn:         in.PowerOn,
		KeyName:         in.KeyName,
		PublicKeys:      in.PublicKeys,
		UserData:        in.UserData,
		Metadata:        in.Metadata,
		Interfaces:      valuesToProto(in.Interfaces, ifaceToProto),
		Volumes:         valuesToProto(in.Volumes, volumeToProto),
		ConfigDrivePath: in.ConfigDrivePath,
		AdminPassword:   in.AdminPassword,
		InterfacesFile:  in.InterfacesFile,
		Files:           valuesToProto(in.Files, fileToProto),
		Placement:       placementToProto(in.Placement),
		ImageProperties: in.ImageProperties,
		MachineType:     in.MachineType,
		HypervisorName:  in.HypervisorName,
		Labels:          labelsToProto(&in.Labels),
		Kernel:          imageToProto(in.Kernel),
		Ramdisk:         imageToProto(in.Ramdisk),
	}
}

func specFromProto(in *driverpb.InstanceSpec) *InstanceSpec {
	if in == nil {
		return nil
	}
	return &InstanceSpec{
		InstanceRef:     refFromProto(in.Ref),
		Name:            in.Name,
		Hostname:        in.Hostname,
		ProjectID:       in.ProjectId,
		UserID:          in.UserId,
		Labels:          labelsFromProto(in.Labels),
		VCPUs:           int(in.Vcpus),
		MemoryMiB:       in.MemoryMib,
		RootGiB:         in.RootGib,
		EphemeralGiB:    in.EphemeralGib,
		EphemeralDisks:  valuesFromProto(in.EphemeralDisks, ephemeralFromProto),
		Key:             in.Key,
		HostID:          in.HostId,
		LostHostID:      in.LostHostId,
		SwapMiB:         in.SwapMib,
		ExtraSpecs:      in.ExtraSpecs,
		Image:           imageFromProto(in.Image),
		PowerOn:         in.PowerOn,
		KeyName:         in.KeyName,
		PublicKeys:      in.PublicKeys,
		UserData:        in.UserData,
		Metadata:        in.Metadata,
		Interfaces:      valuesFromProto(in.Interfaces, ifaceFromProto),
		Volumes:         valuesFromProto(in.Volumes, volumeFromProto),
		ConfigDrivePath: in.ConfigDrivePath,
		AdminPassword:   in.AdminPassword,
		InterfacesFile:  in.InterfacesFile,
		Files:           valuesFromProto(in.Files, fileFromProto),
		Placement:       placementFromProto(in.Placement),
		ImageProperties: in.ImageProperties,
		MachineType:     in.MachineType,
		HypervisorName:  in.HypervisorName,
		Kernel:          imageFromProto(in.Kernel),
		Ramdisk:         imageFromProto(in.Ramdisk),
	}
}

func ephemeralToProto(in *EphemeralDisk) *driverpb.EphemeralDisk {
	if in == nil {
		return nil
	}
	return &driverpb.EphemeralDisk{Gib: in.GiB, FileSystem: in.FileSystem}
}

func ephemeralFromProto(in *driverpb.EphemeralDisk) *EphemeralDisk {
	if in == nil {
		return nil
	}
	return &EphemeralDisk{GiB: in.Gib, FileSystem: in.FileSystem}
}

func fileToProto(in *File) *driverpb.File {
	if in == nil {
		return nil
	}
	return &driverpb.File{
		Path:     in.Path,
		Contents: in.Contents,
	}
}

func fileFromProto(in *driverpb.File) *File {
	if in == nil {
		return nil
	}
	return &File{
		Path:     in.Path,
		Contents: in.Contents,
	}
}

func imageToProto(in *Image) *driverpb.Image {
	if in == nil {
		return nil
	}
	return &driverpb.Image{
		Id:          in.ID,
		Path:        in.Path,
		Format:      in.Format,
		Sha512:      in.SHA512,
		VirtualSize: in.VirtualSize,
		Properties:  in.Properties,
		DiskFormat:  in.DiskFormat,
		Key:         in.Key,
	}
}

func imageFromProto(in *driverpb.Image) *Image {
	if in == nil {
		return nil
	}
	return &Image{
		ID:          in.Id,
		Path:        in.Path,
		Format:      in.Format,
		SHA512:      in.Sha512,
		VirtualSize: in.VirtualSize,
		Properties:  in.Properties,
		DiskFormat:  in.DiskFormat,
		Key:         in.Key,
	}
}

func statusToProto(in *InstanceStatus) *driverpb.InstanceStatus {
	if in == nil {
		return nil
	}
	return &driverpb.InstanceStatus{
		InstanceId:     in.InstanceID,
		Power:          int32(in.Power),
		Generation:     in.Generation,
		OperationId:    in.OperationID,
		StartedAt:      timeToProto(in.StartedAt),
		Reason:         in.Reason,
		Vcpus:          int64(in.VCPUs),
		MemoryMib:      in.MemoryMiB,
		Devices:        valuesToProto(in.Devices, deviceToProto),
		MachineType:    in.MachineType,
		HypervisorName: in.HypervisorName,
		Damage:         in.Damage,
		Inherited:      in.Inherited,
	}
}

func statusFromProto(in *driverpb.InstanceStatus) *InstanceStatus {
	if in == nil {
		return nil
	}
	return &InstanceStatus{
		InstanceID:     in.InstanceId,
		Power:          PowerState(in.Power),
		Generation:     in.Generation,
		OperationID:    in.OperationId,
		StartedAt:      timeFromProto(in.StartedAt),
		Reason:         in.Reason,
		VCPUs:          int(in.Vcpus),
		MemoryMiB:      in.MemoryMib,
		Devices:        valuesFromProto(in.Devices, deviceFromProto),
		MachineType:    in.MachineType,
		HypervisorName: in.HypervisorName,
		Damage:         in.Damage,
		Inherited:      in.Inherited,
	}
}

func destroyToProto(in *DestroyRequest) *driverpb.DestroyRequest {
	if in == nil {
		return nil
	}
	return &driverpb.DestroyRequest{
		Ref:          refToProto(&in.InstanceRef),
		DestroyDisks: in.DestroyDisks,
	}
}

func destroyFromProto(in *driverpb.DestroyRequest) *DestroyRequest {
	if in == nil {
		return nil
	}
	return &DestroyRequest{
		InstanceRef:  refFromProto(in.Ref),
		DestroyDisks: in.DestroyDisks,
	}
}

func stopToProto(in *StopRequest) *driverpb.StopRequest {
	if in == nil {
		return nil
	}
	return &driverpb.StopRequest{
		Ref:     refToProto(&in.InstanceRef),
		Timeout: int64(in.Timeout),
	}
}

func stopFromProto(in *driverpb.StopRequest) *StopRequest {
	if in == nil {
		return nil
	}
	return &StopRequest{
		InstanceRef: refFromProto(in.Ref),
		Timeout:     time.Duration(in.Timeout),
	}
}

func rebootToProto(in *RebootRequest) *driverpb.RebootRequest {
	if in == nil {
		return nil
	}
	return &driverpb.RebootRequest{
		Ref:     refToProto(&in.InstanceRef),
		Type:    string(in.Type),
		Timeout: int64(in.Timeout),
	}
}

func rebootFromProto(in *driverpb.RebootRequest) *RebootRequest {
	if in == nil {
		return nil
	}
	return &RebootRequest{
		InstanceRef: refFromProto(in.Ref),
		Type:        RebootType(in.Type),
		Timeout:     time.Duration(in.Timeout),
	}
}

func consoleOutputToProto(in *ConsoleOutputRequest) *driverpb.ConsoleOutputRequest {
	if in == nil {
		return nil
	}
	return &driverpb.ConsoleOutputRequest{
		InstanceId: in.InstanceID,
		Lines:      int64(in.Lines),
	}
}

func consoleOutputFromProto(in *driverpb.ConsoleOutputRequest) *ConsoleOutputRequest {
	if in == nil {
		return nil
	}
	return &ConsoleOutputRequest{
		InstanceID: in.InstanceId,
		Lines:      int(in.Lines),
	}
}

func labelsToProto(in *InstanceLabels) *driverpb.InstanceLabels {
	return &driverpb.InstanceLabels{FlavorId: in.FlavorID, FlavorName: in.FlavorName, UserName: in.UserName,
		ProjectName: in.ProjectName, CreatedAt: timeToProto(in.CreatedAt),
		FixedIps: valuesToProto(in.FixedIPs, func(ip *FixedIP) *driverpb.FixedIP {
			return &driverpb.FixedIP{InterfaceId: ip.InterfaceID, Address: ip.Address}
		})}
}

func labelsFromProto(in *driverpb.InstanceLabels) InstanceLabels {
	return InstanceLabels{FlavorID: in.GetFlavorId(), FlavorName: in.GetFlavorName(), UserName: in.GetUserName(),
		ProjectName: in.GetProjectName(), CreatedAt: timeFromProto(in.GetCreatedAt()),
		FixedIPs: valuesFromProto(in.GetFixedIps(), func(ip *driverpb.FixedIP) *FixedIP {
			return &FixedIP{InterfaceID: ip.GetInterfaceId(), Address: ip.GetAddress()}
		})}
}
