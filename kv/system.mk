# The targets that run the store. A student tree without the store does not have this file.

.PHONY: help-system standalone demo filesystem playground

help-system:
	@echo 'The system:'
	@echo '  make standalone           one store without Raft, which needs only part 1;'
	@echo '                            DIR=path'
	@echo '  make demo                 starts a local cluster and kills a store;'
	@echo '                            it then runs until Ctrl-C, unless ONCE=1;'
	@echo '                            ETCD=1 starts three schedulers and kills one;'
	@echo '                            PART=2b, 3b or 3c needs no later part'
	@echo '  make filesystem           runs JuiceFS on a local cluster, and kills stores'
	@echo '  make playground           a cluster on this machine that keeps its data;'
	@echo '                            DIR=path STORES=n'
	@echo ''

# With both packages, these programs are the same build as those of the demo.
standalone:
	@$(RUN_CARGO) build --profile=quick $(PROGRAMS) -p tinykv-server -p tinyscheduler-server --bins
	@exec sh labs/run --profile=quick --package=tinyscheduler-server $(PROGRAMS) tinykv-server tinykv-server \
		--standalone --path "$${DIR:-target/standalone}" $(FLAGS)

demo:
	@$(RUN_CARGO) build --profile=quick $(PROGRAMS) -p tinykv-server -p tinyscheduler-server --bins
	@PART="$${PART:-4c}" exec sh labs/run --profile=quick --package=tinyscheduler-server $(PROGRAMS) tinykv-server tinykv-demo

filesystem:
	@command -v juicefs >/dev/null || { echo 'make filesystem needs the program juicefs on the PATH.' \
		'Get it from https://github.com/juicedata/juicefs/releases, or with `brew install juicefs`.' >&2; exit 1; }
	@$(RUN_CARGO) build $(PROGRAMS) -p tinykv-server -p tinyscheduler-server --bins
	@exec sh labs/run $(PROGRAMS) tinykv-server tinykv-demo --kills sh labs/filesystem

playground:
	@$(RUN_CARGO) build $(PROGRAMS) -p tinykv-server -p tinyscheduler-server --bins
	@exec sh labs/run $(PROGRAMS) tinykv-server tinykv-ctl playground $(if $(DIR),--dir "$$DIR") $(if $(STORES),--stores "$$STORES") $(FLAGS)
