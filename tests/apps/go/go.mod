module apps

go 1.19

require kvd v0.0.0

replace kvd => ../../../client/go
