module warren/libraries

go 1.27

require github.com/Azure/go-amqp v1.7.0
