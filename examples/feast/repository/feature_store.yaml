project: manykv_example
provider: local
registry: registry.db
entity_key_serialization_version: 3
online_store:
  type: redis
  connection_string: ${ONLINE_STORE} # such as 127.0.0.1:6379
  key_ttl_seconds: 86400
