package compose

import (
	"path"
	"slices"
	"strings"

	"github.com/distribution/reference"

	"orch/fsm/lazyregexp"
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

// IsStatefulImage reports whether an image is a well-known database, cache or broker.
func IsStatefulImage(image string) bool { return statefulImages.has(image) }

// adminImages show or control what visitors must not see, often without a password.
var adminImages = imageList(strings.Fields(`
	pma mongo-express mongoexpress mongoku mongoclient mongo-gui pgweb pghero whodb dbgate cloudbeaver sqlpad sqlite-web sqlitebrowser
	chartdb tabix ch-ui postgres-meta supabase/studio prisma-studio redis-commander redisinsight redis-insight redis-ui p3x-redis-ui
	kafka-ui kafdrop akhq kowl kafka-manager cmak redpandadata/console cp-enterprise-control-center zoonavigator
	kibana opensearch-dashboards cerebro elasticvue elasticsearch-head dejavu chronograf attu flower rq-dashboard bull-board asynqmon temporalio/ui

	mailhog mailpit maildev mailcatcher smtp4dev inbucket mailslurper mailcrab papercut greenmail mailtrap fake-smtp-server

	portainer portainer-ce portainer-ee dozzle dockge yacht visualizer docker-registry-ui cadvisor netdata glances
	prometheus alertmanager pushgateway node-exporter grafana jaeger jaegertracing/all-in-one zipkin seq aspire-dashboard vault
	webgrind xhgui buggregator/server swagger-ui swagger-editor wiremock localstack ngrok
	jupyter jupyterlab base-notebook minimal-notebook scipy-notebook datascience-notebook pyspark-notebook tensorflow-notebook
	code-server openvscode-server rstudio ttyd wetty filebrowser`))

// adminNameRE matches names such as adminer, pgadmin4, phpmyadmin and shop-admin.
var adminNameRE = lazyregexp.New(`admin(er\w*|\d*)\b`)

// applicationPorts are those of well-known web applications, such as Ghost and n8n, that are proxied
// as plain TCP. Another protocol would replace the containers of running services.
var applicationPorts = []int{1337, 1880, 2283, 2342, 2368, 5055, 5601, 5678, 7860, 7878, 9000, 9090, 9696, 32400}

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
