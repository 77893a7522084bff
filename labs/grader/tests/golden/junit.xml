<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="project2a">
<testsuite name="2aa" tests="2" failures="1" errors="0" skipped="0">
<testcase classname="2aa" name="campaign"><properties><property name="points" value="10/10"></property></properties></testcase>
<testcase classname="2aa" name="simulation"><properties><property name="points" value="18/20"></property></properties><failure type="R1" message="left | right `code` &lt;script&gt;alert(1)&lt;/script&gt; &lt;/pre&gt;&lt;/details&gt; @everybody *bold* [link](https://example.org) ::error file=raft/src/lib.rs::forged ::set-output name=points::90%0A ##[add-path]/tmp red gnp.exe ]]&gt; &amp;amp;">promised  A term has at most one leader.
seen      left | right `code` &lt;script&gt;alert(1)&lt;/script&gt; &lt;/pre&gt;&lt;/details&gt; @everybody *bold* [link](https://example.org)
          ::error file=raft/src/lib.rs::forged
          ::set-output name=points::90%0A ##[add-path]/tmp red gnp.exe ]]&gt; &amp;amp;
risk      Both would commit different entries at the same index.
read      §5.2, 2a-election.md#votes
story     0.010 s  n1  becomes leader of term 3
          0.020 s  n2  says ::warning::forged
points    partial credit, because 60 of 64 seeds passed
replay    make project2aa TEST=simulation SEED=17 BASE=2147483655
</failure></testcase>
</testsuite>
<testsuite name="2ab" tests="2" failures="0" errors="1" skipped="1">
<testcase classname="2ab" name="commit"><properties><property name="points" value="0/5"></property></properties><error type="crashed" message="The test's process exited early with status 0.">seen      The test's process exited early with status 0.
read      2a-election.md#votes
replay    make project2ab TEST=commit
</error></testcase>
<testcase classname="2ab" name="append"><properties><property name="points" value="0/10"></property></properties><skipped message="not implemented yet: raft::log::RaftLog::append"></skipped></testcase>
</testsuite>
</testsuites>
