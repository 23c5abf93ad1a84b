<?xml version="1.0" encoding="UTF-8"?>
<!-- The functions of tests/system/functions/sdks.rs with StateFun's Java SDK 3.3.0 as it is published; target and libraries go where the test says. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>fogfun</groupId>
  <artifactId>sdk-test</artifactId>
  <version>1</version>
  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <buildDirectory>target</buildDirectory>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.flink</groupId>
      <artifactId>statefun-sdk-java</artifactId>
      <version>3.3.0</version>
      <exclusions>
        <!-- Its POM names it, the registry lacks it, the jar contains it. -->
        <exclusion>
          <groupId>org.apache.flink</groupId>
          <artifactId>statefun-protocol-shaded</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
  </dependencies>
  <build>
    <directory>${buildDirectory}</directory>
    <sourceDirectory>src</sourceDirectory>
    <plugins>
      <plugin>
        <groupId>org.apache.maven.plugins</groupId>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.6.1</version>
        <executions>
          <execution>
            <phase>package</phase>
            <goals><goal>copy-dependencies</goal></goals>
            <configuration><outputDirectory>${buildDirectory}/libraries</outputDirectory></configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
