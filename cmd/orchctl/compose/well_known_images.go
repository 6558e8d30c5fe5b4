package compose

import (
	"path"
	"slices"
	"strings"

	"github.com/distribution/reference"
)

// imageList is a list of image names without registry, tag and digest. A name matches in every
// namespace, unless it has one itself.
type imageList []string

// statefulImages keep data in memory or in files, so two containers of one are not interchangeable.
var statefulImages = imageList(strings.Fields(`
	redis redis-stack redis-stack-server redis-cluster redis-sentinel redismod valkey valkey-bundle valkey-cluster valkey-sentinel
	keydb dragonfly redict garnet kvrocks memcached hazelcast

	rabbitmq lavinmq nats nats-streaming eclipse-mosquitto mosquitto emqx emqx-enterprise vernemq hivemq-ce hivemq4 nanomq
	kafka kafka-native cp-kafka confluentinc/cp-server redpanda pulsar activemq activemq-classic activemq-artemis artemis rocketmq
	nsq beanstalkd gearmand faktory elasticmq elasticmq-native zookeeper cp-zookeeper etcd consul

	postgres postgresql postgis pgvector pgvecto-rs vchord-postgres timescaledb timescaledb-ha pgautoupgrade paradedb citus
	mysql mysql-server mariadb mariadb-galera percona percona-server mssql/server mssql-server-linux azure-sql-edge
	oracle-xe oracle-free firebird cockroach yugabyte tidb mongo mongodb mongodb-community-server percona-server-mongodb
	couchdb couchbase couchbase/server rethinkdb arangodb surrealdb ravendb dynamodb-local cassandra scylla aerospike aerospike-server
	neo4j memgraph clickhouse clickhouse-server influxdb questdb victoria-metrics eventstore
	elasticsearch elasticsearch-oss opensearch solr meilisearch typesense manticore qdrant weaviate milvus chroma minio`))

// wellKnownImagePorts are the ports of images that are often used without specifying a port. A new
// entry would change the container_port of running services, and so replace their containers.
var wellKnownImagePorts = map[string]int{
	"postgres": 5432, "postgresql": 5432, "postgis": 5432, "pgvector": 5432, "timescaledb": 5432, "mysql": 3306, "mysql-server": 3306,
	"mariadb": 3306, "percona": 3306,
	"redis": 6379, "redis-stack-server": 6379, "valkey": 6379, "keydb": 6379, "memcached": 11211, "mongo": 27017, "mongodb": 27017,
	"rabbitmq": 5672, "nats": 4222,
	"eclipse-mosquitto": 1883, "kafka": 9092, "zookeeper": 2181, "cassandra": 9042, "neo4j": 7687, "nginx": 80, "httpd": 80, "caddy": 80,
}

// wellKnownPort returns the conventional port of an image, or 0.
func wellKnownPort(image string) int { return wellKnownImagePorts[imageBaseName(image)] }

// has reports whether an image reference names one of the images.
func (l imageList) has(image string) bool {
	repository := "/" + imageRepository(image)
	return slices.ContainsFunc(l, func(name string) bool { return strings.HasSuffix(repository, "/"+name) })
}

// imageRepository returns bitnami/redis for docker.io/bitnami/redis:7, and "" for an invalid reference.
func imageRepository(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return ""
	}
	return reference.Path(named)
}

// imageBaseName returns redis for bitnami/redis:7.
func imageBaseName(image string) string {
	_, name := path.Split(imageRepository(image))
	return name
}
