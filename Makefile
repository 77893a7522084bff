# TinyKV in Rust. `make` lists the targets.

# The variables that users set. A value may be a file name that a student chose, so neither make nor the shell may
# evaluate it: each is frozen here and exported, and recipes read it as "$$NAME". Only FLAGS is shell text.
INPUTS := ALL ATTACKS AUDIT BASE COMPARE COURSE DATA DEBUGGER DIR ETCD FORMAT FROM GIT GONE HINT HUNT JOBS JSON KEY KILLS LEVEL LEVELS ONCE ONLY \
          OUT PART PLAN QUICK REGIONS REPOSITORY RESTART ROSTER RUNS RUST_LOG SAMPLE SCALE SEALED SEED SEEDS SHARD STORES SUBMISSION SUBMISSIONS \
          TEST TO TRACE TXN UPSTREAM VERBOSE
$(foreach name,$(INPUTS),$(if $(value $(name)),$(eval override $(name) := $$(value $(name)))$(eval export $(name))))

# Unlike bash, zsh and sh leave the ~ in OUT=~/course, which would then create a folder with that name.
# Make's patterns would split a path at its spaces, so <start> marks the one ~ to replace.
PATHS := CARGO_TARGET_DIR COMPARE COURSE DATA DEBUGGER DIR JSON KEY OUT PLAN REPOSITORY ROSTER SUBMISSION SUBMISSIONS UPSTREAM
$(foreach name,$(PATHS),$(if $(filter <start>~/%,<start>$(value $(name))/),\
  $(eval override $(name) := $$(subst <start>~,$$(value HOME),<start>$$(value $(name))))$(eval export $(name))))

# A variable that must be set: $(call need,NAME,message).
need = $(if $($1),"$$$1",$(error $2))

# Cargo with a progress line, and the `lab` program, which is built first. `sh` also starts scripts that an archive
# has stripped of their executable bit.
RUN_CARGO := sh labs/cargo
LAB := sh labs/run --profile=quick labs lab

# In a student tree, the servers and the book's builder are in a workspace of their own.
PROGRAMS = $(if $(wildcard labs/programs/Cargo.toml),--manifest-path=labs/programs/Cargo.toml)

JOBS_FLAG := $(if $(JOBS),--jobs "$$JOBS")
# How to grade: make project2aa SEEDS=100, or TEST=name SEED=7 TRACE=1, or PLAN=failures/….json, or JSON=result.json
HOW := $(if $(SEEDS),--seeds "$$SEEDS") $(if $(SEED),--seed "$$SEED") $(if $(BASE),--base "$$BASE") \
       $(if $(TEST),--test "$$TEST") $(if $(PLAN),--plan "$$PLAN") $(if $(filter-out 0,$(TRACE)),--trace) $(if $(filter-out 0,$(AUDIT)),--audit) \
       $(if $(filter-out 0,$(ALL)),--all) $(if $(JSON),--json "$$JSON") $(JOBS_FLAG)

PARTS := project1 project2aa project2ab project2ac project2a project2b project2c-raft project2c-store project2c \
         project2 project3a project3b project3c project3 project4a project4b project4c project4 project5

.PHONY: help course $(PARTS) watch debug fixcheck hunt progress handin update docs fix test

help:
	@echo 'The course:'
	@echo '  make project1             storage on one engine, and the raw handlers'
	@echo '  make project2aa           leader election'
	@echo '  make project2ab           log replication'
	@echo '  make project2ac           RawNode'
	@echo '  make project2a            the three above'
	@echo '  make project2b            the replicated store'
	@echo '  make project2c-raft       snapshots in Raft'
	@echo '  make project2c-store      snapshots and log compaction in the store'
	@echo '  make project2c            the two above'
	@echo '  make project2             all of 2a, 2b, 2c'
	@echo '  make project3a            leader transfer and membership change'
	@echo '  make project3b            region splits and membership changes'
	@echo '  make project3c            the scheduler: heartbeats and rebalancing'
	@echo '  make project3             the three above'
	@echo '  make project4a            multi-version storage (MVCC)'
	@echo '  make project4b            two-phase commit'
	@echo '  make project4c            scans and lock resolution'
	@echo '  make project4             the three above'
	@echo '  make course               all parts above'
	@echo '  make project5             optional: design a transaction client'
	@echo ''
	@echo 'How to run a part:'
	@echo '  TEST=name SEEDS=n SEED=s BASE=n AUDIT=1 PLAN=file TRACE=1 JSON=file'
	@echo '  ALL=1 runs the simulations even if a unit test fails'
	@echo '  VERBOSE=1 lists every test; JOBS=n runs at most n processes at a time'
	@echo '  make watch PART=2aa       runs the tests again whenever you save'
	@echo '  make debug TEST=name      runs one test in gdb or lldb; SEED=n or PLAN=file'
	@echo '  make fixcheck PLAN=file   replays a saved failure with many other timings'
	@echo ''
	@echo 'In a student tree:'
	@echo '  make progress             the last result of each part; runs no test'
	@echo '  make hunt                 lists the bug hunts; HUNT=name runs one;'
	@echo '                            HINT=n RESTART=1'
	@echo '  make handin               checks the tree and writes handin.zip; PART=2aa'
	@echo '  make update               merges corrections to the course; UPSTREAM=address'
	@echo ''
	@$(if $(wildcard kv/system.mk),$(MAKE) -s help-system)
	@echo 'The tree:'
	@echo '  make test                 runs the tests'
	@echo '  make fix                  formats the code, and applies what clippy suggests'
	@echo '  make docs                 builds the book into target/book'
	@$(if $(wildcard labs/staff.mk),$(MAKE) -s help-staff)

course $(PARTS):
	@$(LAB) grade $@ $(HOW)

watch:
	@exec $(LAB) watch $(call need,PART,make watch needs PART=2aa or another part) $(HOW)

debug:
	@$(LAB) debug $(if $(PLAN)$(HUNT),$(if $(TEST),--test "$$TEST"),--test $(call need,TEST,make debug needs TEST=name or PLAN=file or HUNT=name)) \
		$(if $(PLAN),--plan "$$PLAN") $(if $(HUNT),--hunt "$$HUNT") \
		$(if $(SEED),--seed "$$SEED") $(if $(BASE),--base "$$BASE") $(if $(DEBUGGER),--debugger "$$DEBUGGER")

fixcheck:
	@$(LAB) fixcheck $(call need,PLAN,make fixcheck needs PLAN=failures/….json) $(if $(RUNS),--runs "$$RUNS") $(JOBS_FLAG)

hunt:
	@$(LAB) hunt $(if $(HINT),--hint "$$HINT") $(if $(filter-out 0,$(RESTART)),--restart) \
		$(if $(HUNT)$(HINT)$(RESTART),-- $(call need,HUNT,make hunt needs HUNT=name here))

progress:
	@$(LAB) progress

handin:
	@$(LAB) handin $(if $(PART),"$$PART")

update:
	@sh labs/update $(if $(UPSTREAM),"$$UPSTREAM")

docs:
	@sh labs/run --profile=quick $(PROGRAMS) book book

fix:
	cargo fmt --all
	$(RUN_CARGO) clippy --profile quick --workspace --all-targets --fix --allow-dirty --allow-staged

include $(wildcard kv/system.mk)

# Student trees do not have the maintainers' targets. There, `make test` grades all parts.
ifeq ($(wildcard labs/staff.mk),)
test: course
else
include labs/staff.mk
endif
