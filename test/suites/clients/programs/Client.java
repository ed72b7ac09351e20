// SPDX-License-Identifier: Apache-2.0
//
// Uses a JDBC driver with the pool HikariCP, as an application does. It prints "ready" after the first answer, and then one line for each
// line that it reads.
//
//	java -cp JARS Client.java URL

import com.zaxxer.hikari.HikariConfig;
import com.zaxxer.hikari.HikariDataSource;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.sql.SQLException;

public class Client {
    private static String ask(HikariDataSource pool) {
        try (var conn = pool.getConnection(); var statement = conn.createStatement(); var rows = statement.executeQuery("select 42")) {
            rows.next();
            return "answer: " + rows.getInt(1);
        } catch (SQLException e) {
            Throwable cause = e;
            while (cause.getCause() != null && cause.getCause() instanceof SQLException) {
                cause = cause.getCause();
            }
            return "error: " + cause.getMessage().replaceAll("\\s+", " ");
        }
    }

    public static void main(String[] args) throws Exception {
        var config = new HikariConfig();
        config.setJdbcUrl(args[0]);
        config.setMaximumPoolSize(1);
        config.setConnectionTimeout(2000);
        try (var pool = new HikariDataSource(config)) {
            System.out.println(ask(pool).equals("answer: 42") ? "ready" : ask(pool));
            var in = new BufferedReader(new InputStreamReader(System.in));
            while (in.readLine() != null) {
                System.out.println(ask(pool));
            }
        }
    }
}
