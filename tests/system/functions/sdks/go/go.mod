module fogfun/tests/sdks

go 1.27

require github.com/apache/flink-statefun/statefun-sdk-go/v3 v3.3.0

require google.golang.org/protobuf v1.36.12 // indirect
