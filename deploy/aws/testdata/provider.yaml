# The parts of the AWS provider's schema that the module uses, taken from its public documentation
# (https://registry.terraform.io/providers/hashicorp/aws/latest/docs), because the provider itself
# is not available offline. ! marks a required argument, = a read-only one; a map is a block.
#
# replaces: the arguments whose change replaces the resource (ForceNew in the provider's source),
# for the machines and everything that they depend on.
replaces:
  aws_instance: [ami, key_name, primary_network_interface]
  aws_key_pair: [key_name_prefix, public_key]
  aws_network_interface: [subnet_id]
  aws_subnet: [vpc_id, availability_zone, cidr_block]
  aws_vpc: [cidr_block]
resources:
  aws_db_instance:
    identifier_prefix: string
    engine: string
    instance_class: string!
    allocated_storage: number
    storage_type: string
    storage_encrypted: bool
    db_name: string
    username: string
    password: string
    db_subnet_group_name: string
    vpc_security_group_ids: set
    multi_az: bool
    backup_retention_period: number
    delete_automated_backups: bool
    skip_final_snapshot: bool
    final_snapshot_identifier: string
    apply_immediately: bool
    endpoint: string=
  aws_db_subnet_group: {name_prefix: string, subnet_ids: set!, name: string=}
  aws_eip: {domain: string, network_interface: string, tags: map, id: string=, public_ip: string=}
  aws_iam_access_key: {user: string!, id: string=, secret: string=}
  aws_iam_instance_profile: {name_prefix: string, role: string, name: string=}
  aws_iam_role: {name_prefix: string, assume_role_policy: string!, id: string=, name: string=}
  aws_iam_role_policy: {role: string!, policy: string!, id: string=}
  aws_iam_user: {name: string!, force_destroy: bool}
  aws_iam_user_policy: {user: string!, policy: string!}
  aws_instance:
    ami: string
    instance_type: string
    iam_instance_profile: string
    key_name: string
    user_data: string
    tags: map
    id: string=
    primary_network_interface: {network_interface_id: string!}
    credit_specification: {cpu_credits: string}
    metadata_options: {http_endpoint: string, http_tokens: string, http_put_response_hop_limit: number}
    root_block_device: {volume_type: string, volume_size: number, encrypted: bool, delete_on_termination: bool}
  aws_internet_gateway: {vpc_id: string, id: string=}
  aws_key_pair: {key_name_prefix: string, public_key: string!, key_name: string=}
  aws_network_interface: {subnet_id: string!, security_groups: set, private_ips_count: number, id: string=, arn: string=}
  aws_route53_health_check:
    ip_address: string
    type: string!
    port: number
    resource_path: string
    request_interval: number
    failure_threshold: number
    tags: map
    id: string=
  aws_route53_record:
    zone_id: string!
    name: string!
    type: string!
    ttl: number
    records: set
    set_identifier: string
    multivalue_answer_routing_policy: bool
    health_check_id: string
  aws_route_table: {vpc_id: string!, id: string=, route: {cidr_block: string, gateway_id: string}}
  aws_route_table_association: {subnet_id: string, route_table_id: string!}
  aws_s3_bucket: {bucket_prefix: string, force_destroy: bool, id: string=, arn: string=}
  aws_s3_bucket_public_access_block: {bucket: string!, block_public_acls: bool, block_public_policy: bool, ignore_public_acls: bool, restrict_public_buckets: bool}
  aws_s3_object: {bucket: string!, key: string!, content: string, source: string, source_hash: string}
  aws_security_group: {name_prefix: string, description: string, vpc_id: string, id: string=}
  aws_subnet: {vpc_id: string!, availability_zone: string, cidr_block: string, id: string=}
  aws_vpc: {cidr_block: string, enable_dns_support: bool, enable_dns_hostnames: bool, id: string=}
  aws_vpc_security_group_egress_rule: {security_group_id: string!, cidr_ipv4: string, ip_protocol: string!}
  aws_vpc_security_group_ingress_rule:
    security_group_id: string!
    cidr_ipv4: string
    referenced_security_group_id: string
    ip_protocol: string!
    from_port: number
    to_port: number
  terraform_data: {input: map} # built into OpenTofu
data:
  aws_ami: {owners: list, most_recent: bool, id: string=, filter: {name: string!, values: set!}}
  aws_availability_zones: {state: string, names: list=, filter: {name: string!, values: set!}}
  aws_caller_identity: {account_id: string=}
  aws_ec2_instance_type:
    instance_type: string!
    default_vcpus: number=
    supported_architectures: list=
    burstable_performance_supported: bool=
  aws_ec2_instance_type_offerings: {location_type: string, locations: list=, filter: {name: string!, values: set!}}
  aws_servicequotas_service_quota: {service_code: string!, quota_code: string, value: number=}
