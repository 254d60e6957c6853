<domain type="qemu">
  <name>guest</name>
  <metadata></metadata>
  <memory unit="MiB">96</memory>
  <vcpu placement="static">2</vcpu>
  <sysinfo type="smbios">
    <system>
      <entry name="manufacturer">Kilonova</entry>
      <entry name="product">OpenStack Nova</entry>
      <entry name="serial"></entry>
      <entry name="uuid"></entry>
      <entry name="family">Virtual Machine</entry>
    </system>
    <oemStrings>
      <entry>kilonova.hostname=</entry>
    </oemStrings>
  </sysinfo>
  <os>
    <type arch="x86_64" machine="pc">hvm</type>
    <smbios mode="sysinfo"></smbios>
  </os>
  <features>
    <acpi></acpi>
    <apic></apic>
    <tcg>
      <tb-cache unit="MiB">64</tb-cache>
    </tcg>
  </features>
  <cpu match="exact" mode="custom">
    <model fallback="forbid">qemu64</model>
    <topology sockets="2" cores="1" threads="1"></topology>
  </cpu>
  <clock offset="utc"></clock>
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>
  <devices>
    <disk type="file" device="disk">
      <driver name="qemu" type="qcow2" cache="none" error_policy="enospace" discard="unmap"></driver>
      <source file="/i/disk">
        <seclabel model="dac" relabel="no"></seclabel>
      </source>
      <backingStore type="file">
        <format type="raw"></format>
        <source file="/image">
          <seclabel model="dac" relabel="no"></seclabel>
        </source>
        <backingStore></backingStore>
      </backingStore>
      <target dev="vda" bus="virtio"></target>
      <serial>root</serial>
      <boot order="1"></boot>
      <alias name="ua-disk-root"></alias>
    </disk>
    <serial type="unix">
      <source mode="bind" path="/i/serial.sock"></source>
      <target port="0"></target>
      <log file="/i/console.log" append="on"></log>
    </serial>
    <channel type="unix">
      <target type="virtio" name="org.qemu.guest_agent.0"></target>
    </channel>
    <input type="tablet" bus="usb"></input>
    <graphics type="vnc">
      <listen type="socket" socket="/i/vnc.sock"></listen>
    </graphics>
    <video>
      <model type="vga" heads="1"></model>
    </video>
    <memballoon model="virtio">
      <stats period="10"></stats>
    </memballoon>
    <rng model="virtio">
      <backend model="random">/dev/urandom</backend>
    </rng>
  </devices>
</domain>