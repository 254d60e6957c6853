# Each module gets only the arguments that say what to make.
- hosts: localhost
  gather_facts: false
  collections: [amazon.aws]
  tasks:
    - ec2_vpc_net: {name: shop, cidr_block: 10.4.0.0/16}
      register: net
    - ec2_vpc_net_info:
      register: listed
      failed_when: net.vpc.id not in listed.vpcs | map(attribute='id')
    - ec2_vpc_subnet: {vpc_id: "{{ net.vpc.id }}", cidr: 10.4.1.0/24}
      register: inside
    - ec2_vpc_igw: {vpc_id: "{{ net.vpc.id }}"}
      register: gateway
    - ec2_vpc_route_table:
        vpc_id: "{{ net.vpc.id }}"
        tags: {Name: public}
        subnets: ["{{ inside.subnet.id }}"]
        routes: [{dest: 0.0.0.0/0, gateway_id: "{{ gateway.gateway_id }}"}]
    - ec2_security_group:
        name: ssh
        description: ssh
        vpc_id: "{{ net.vpc.id }}"
        rules: [{proto: tcp, ports: [22], cidr_ip: 0.0.0.0/0}]
    - ec2_key: {name: shop}
    - ec2_instance:
        name: till
        image_id: "{{ image }}"
        instance_type: t3.micro
        key_name: shop
        security_group: ssh
        vpc_subnet_id: "{{ inside.subnet.id }}"
      register: till
    - ec2_vol: {name: data, volume_size: 1, instance: "{{ till.instance_ids[0] }}"}
    - s3_bucket: {name: shop}
    - s3_object: {bucket: shop, object: page, content: hello, mode: put}
